# The calls of `fluxmq topic restore` and of `--purge`, in the tag OWN_TAG_KEPT of DescribeCluster.
# broker/handlers/cluster/kept_admin.h has the rules.

data PeerKeptCall 0 flexible 0+
    Action        string  0+                     # list, restore or purge
    Topic         string  0+                     # the old name; list: all if it is empty
    TopicId       uuid    0+                     # restore and purge
    # The rest is for a restore.
    Name          string  0+                     # of the new topic
    IsRange       bool    0+                     # kept records, and not whole replicas
    PurgeCount    int32   0+                     # of those entries
    ValidateOnly  bool    0+
    Partitions  []PeerKeptPlacement  0+
        Replicas     []int32  0+
        StartOffset  int64    0+
        EndOffset    int64    0+                 # -1: not known
        LastEpoch    int32    0+
    IsCopy        bool    0+  tag 0              # the plan was a copy, so make one even if the rights have grown

data PeerKeptResult 0 flexible 0+
    ErrorCode     int16    0+
    ErrorMessage  string   0+  null = null
    NodeId        int32    0+
    KeepMs        int64    0+                    # log.deleted.retention.ms, or 0 below its level
    Brokers       []int32  0+                    # all that are registered, also those that are down
    DefaultReplicationFactor  int32  0+
    Obstacle      string   0+                    # list: why the topic of that name would not be kept
    RecordsObstacle  string  0+                  # the same for its deleted records
    IsTiered      bool     0+                    # list: the topic that has the name now
    Topics  []PeerKeptTopic  0+                  # list: the deleted topics
        Topic       string  0+
        TopicId     uuid    0+
        DeletedMs   int64   0+                   # Unix times
        ExpiresMs   int64   0+
        RestoredAs  string  0+                   # the topic that has its records now, or nothing
        WasRestored bool    0+                   # that topic may have been deleted since
        IsTiered    bool    0+
        HasFolder   bool    0+                   # the bucket's records can come back
        Folder      uuid    0+
        Partitions  []PeerKeptPartition  0+
            Replicas           []int32  0+
            Complete           []int32  0+       # the ISR and the ELR at the deletion
            LacksMarkers       bool     0+
            TieredStartOffset  int64    0+
            TieredEndOffset    int64    0+
            # From fluxmq.version 21. The offsets are those of the former leader's local log.
            Adding             []int32  0+  tag 0
            Removing           []int32  0+  tag 1
            StartOffset        int64    0+  tag 2
            EndOffset          int64    0+  tag 3  = -1    # -1: not known
            # At the deletion. Release 0.4.0 sends neither.
            Leader             int32    0+  tag 4  = -1    # or the replica that would have been elected
            LeaderEpoch        int32    0+  tag 5  = -1
        IsDeletedCopy  bool  0+  tag 0           # remains: the restored topic is deleted too, and kept
    Entries  []PeerKeptEntry  0+                 # list: this node's salvage entries that can be restored
        Topic        string  0+
        TopicId      uuid    0+
        Partition    int32   0+
        IsRange      bool    0+
        IsKept       bool    0+                  # otherwise `fluxmq salvage list` shows it
        IsVoid       bool    0+                  # the node is about to delete it
        IsDoubtful   bool    0+                  # its broker may have lost its last records
        PurgeCount   int32   0+
        LastEpoch    int32   0+
        StartOffset  int64   0+
        EndOffset    int64   0+
        SizeBytes    int64   0+
        CreatedMs    int64   0+
        ExpiresMs    int64   0+
        ReusedOffset int64   0+  tag 0  = -1     # from here on, the topic may have had other records since; -1: none
    Floors  []PeerKeptFloor  0+                  # purge: this node leads these, and the image has their start offsets
        Partition    int32  0+
        StartOffset  int64  0+
    Folders  []uuid  0+                          # remains: the name's retired folders that are not being emptied
    GroupCount       int32  0+                   # restore: the groups whose offsets come back
    ShareGroupCount  int32  0+
    ExtensionMs      int64  0+                   # restore: what is added to retention.ms
    Configs  []PeerKeptConfig  0+                # restore
        Key        string  0+
        Value      string  0+
        IsDropped  bool    0+                    # the old topic had it, and the new one does not
    # Release 0.4.0 sends none of these.
    ReplicationFactor  int32  0+  tag 0          # list: of the topic that has the name now, after its reassignments
    HiddenEntries      int32  0+  tag 1          # list: entries with records that KA1 leaves out
    HasLateDirectory   bool   0+  tag 2          # list: a stalled log directory may hold more entries
    IsCopy             bool   0+  tag 3          # restore: the brokers go on keeping the records
    HidesConfigs       bool   0+  tag 4          # restore: the caller may not describe the old topic's configs
    DropsConfigs       bool   0+  tag 5          # restore: the new topic does not get them, because it would show them
