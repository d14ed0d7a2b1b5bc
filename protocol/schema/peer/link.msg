# The administration of cluster links, in the tag OWN_TAG_LINK of DescribeCluster. A time is in Unix milliseconds, and 0
# means that it is unknown. broker/handlers/cluster/link_admin.h has the rules.
#
# Three more actions serve the way back (broker/links/link_reverse.h). Each needs Topics, and has one of Logs for each.
#   inspect   The node describes the logs of the partitions that it leads. Link is not used.
#   unfreeze  Makes frozen topics writable again.
#   reverse   Takes each topic one step towards being a mirror of Link. The node asks the leaders of both clusters with
#             `inspect`, and makes all checks. Send it to any node, again and again, and act on each topic's Verdict:
#               waiting    Repeat the call. Reason says what it waits for.
#               longer     The topic is frozen. Save its records from each partition's Cut to its EndOffset, and repeat
#                          the call with those ends as the topic's Offsets. That is the consent to truncate them.
#               mirror     The topic is a mirror of the link.
#               refused    Reason says why. If IsFrozen is set, the topic stays frozen until `unfreeze`.
#               unrelated  The source has not promoted this topic from this cluster. Nothing has changed.
#               ready      Only with IsDryRun: the logs match.

data PeerLinkCall 0 flexible 0+
    Action          string    0+                 # list, describe, create, alter, delete, pause, resume, promote or failover
    Link            string    0+                 # list and describe take all links if it is empty
    Topics          []string  0+                 # none: all mirrors of the link to which the action applies
    WithPartitions  bool      0+                 # describe: the partitions that the node leads, or that have no leader
    WithGroups      bool      0+                 # describe
    TimeoutMs       int64     0+                 # promote: the cluster abandons the promotion after this time
    # The settings for create and alter, as in MetaLinkSettings. Null and -1 leave a setting as it is.
    Source          string    0+  null = null
    SourceConfig    string    0+  null = null
    TopicPattern    string    0+  null = null
    GroupPattern    string    0+  null = null
    SchemaSource    string    0+  null = null
    CopiesAcls      int8      0+  = -1
    CopiesSchemas   int8      0+  = -1
    Throttle        int64     0+  = -1
    IsDryRun        bool      0+                 # reverse: nothing is changed
    TopicOffsets  []PeerTopicOffsets  0+         # none, or one for each of Topics
        Offsets  []int64  0+                     # by partition. inspect: where to look; missing or -1 means at the cut
    WantsRound  bool   0+  tag 0                 # describe: the coordinator begins a round, and adds the notes for plans
    Promotion   int64  0+  tag 1                 # the action cancel abandons this promotion
    ExcludedTopics  string  0+  tag 2 null = null   # settings for create and alter, from level 15
    ExcludedGroups  string  0+  tag 3 null = null

data PeerLinkResult 0 flexible 0+
    ErrorCode     int16     0+
    ErrorMessage  string    0+  null = null
    ClusterId     string    0+
    NodeId        int32     0+
    Index         int64     0+                   # of the node's image; a higher one is newer
    NowMs         int64     0+                   # the node's wall clock
    Value         int64     0+                   # create and alter: the link's id; promote: the promotion's id
    Moved         []string  0+                   # the mirrors whose state the call has changed
    Logs  []PeerTopicLog  0+                     # in the order of Topics
        ErrorCode        int16   0+              # the topic does not exist, or the caller may not describe it
        TopicId          uuid    0+
        PartitionCount   int32   0+
        State            int8    0+  = -1        # enum mirror_state; -1: the topic has never been a mirror
        Link             string  0+
        SourceTopicId    uuid    0+
        SealedMs         int64   0+
        Verdict          string  0+              # reverse
        Reason           string  0+
        IsFrozen         bool    0+
        Partitions  []PeerPartitionLog  0+       # reverse: this cluster's logs, with the source's Cut and OpenAtCut
            Index             int32   0+
            LeaderEpoch       int32   0+  = -1
            StartOffset       int64   0+
            LastStableOffset  int64   0+
            HighWatermark     int64   0+
            EndOffset         int64   0+
            TouchedOffset     int64   0+
            Cut               int64   0+         # 0 if the partition was added after the promotion
            CutSourceEpoch    int32   0+  = -1   # the source's epoch of the batch before the cut
            WritableEpoch     int32   0+
            # The batch that holds the offset before the one that was asked for. -1: the log has none.
            BatchBaseOffset   int64   0+  = -1
            BatchLastOffset   int64   0+  = -1
            BatchEpoch        int32   0+  = -1
            BatchCrc          uint32  0+
            OpenAtCut  []PeerOpenTransaction  0+ # the transactions that a failover has aborted
                ProducerId   int64  0+
                FirstOffset  int64  0+
        SafeOffsets  []PeerSafeOffsets  0+  tag 0    # inspect: of a promoted topic, sorted by group (N14)
            Group    string   0+
            Offsets  []int64  0+                 # by partition; -1: none
    Links  []PeerLink  0+                        # sorted by name
        Name             string  0+
        Id               int64   0+
        Source           string  0+
        SourceConfig     string  0+
        TopicPattern     string  0+
        GroupPattern     string  0+
        SchemaSource     string  0+
        CopiesAcls       bool    0+
        CopiesSchemas    bool    0+
        Throttle         int64   0+
        SourceClusterId  string  0+
        IsPaused         bool    0+
        Coordinator      int32   0+  = -1
        HiddenMirrors    int32   0+              # that the caller may not describe
        Mirrors  []PeerMirror  0+                # sorted by name
            Name            string  0+
            TopicId         uuid    0+
            SourceTopicId   uuid    0+
            State           int8    0+           # enum mirror_state
            Reason          string  0+
            Promotion       int64   0+
            RemainingMs     int64   0+  = -1     # until that promotion's deadline
            IsFailover      bool    0+
            HasCaughtUp     bool    0+
            CaughtUpMs      int64   0+
            SealedMs        int64   0+
            PartitionCount  int32   0+
            Partitions  []PeerMirrorPartition  0+
                Index                int32   0+
                Leader               int32   0+  = -1
                LeaderEpoch          int32   0+  = -1
                Cut                  int64   0+  = -1
                SourceEpoch          int32   0+  = -1
                SourceEpochOffset    int64   0+  = -1
                PreviousSourceEpoch  int32   0+  = -1
                WritableEpoch        int32   0+
                # Only the leader knows the rest.
                StartOffset          int64   0+  = -1
                EndOffset            int64   0+  = -1
                HighWatermark        int64   0+  = -1
                LastStableOffset     int64   0+  = -1
                OpenTransactions     int32   0+  = -1
                SourceEndOffset      int64   0+  = -1
                Lag                  int64   0+  = -1
                LagMs                int64   0+  = -1
                SkippedOffsets       int64   0+
                Problem              string  0+
                SourceStartOffset    int64   0+  tag 0  = -1   # as the leader last heard it
                CompleteMs           int64   0+  tag 1        # when the log last had all records of the source
                # N19: the source's end as the rounds know it. The coordinator has a newer one than the image.
                RoundEndOffset       int64   0+  tag 2  = -1
                IsRoundEndCurrent    bool    0+  tag 3        # the last round has read it
            # N19: the partitions that only the source has, and the sum of their end offsets there.
            LacksPartitions  bool   0+  tag 0
            LackedOffsets    int64  0+  tag 1
            ListedMs         int64  0+  tag 2    # by the coordinator: when the mirror last had all partitions
        # Only the coordinator knows the rest. broker/links/link_rounds.h explains the fields.
        HasRounds          bool    0+
        Problem            string  0+
        IsSourceReachable  bool    0+
        GoodRoundMs        int64   0+
        SendBufferBytes    int32   0+            # socket.send.buffer.bytes at the source; 0: unknown
        RecordsBeyondCut   int64   0+
        OffsetsMs          int64   0+
        OffsetsWaitMs      int64   0+            # a time: since when the next copy of offsets waits
        AclsMs             int64   0+
        AclsAtSource       int32   0+
        AclsCopied         int32   0+
        SchemasMs          int64   0+
        SchemasCopied      int32   0+
        GroupTotal         int32   0+
        Groups  []PeerLinkGroup  0+
            Id          string  0+
            State       string  0+
            Reason      string  0+
            Partitions  int32   0+
            CopiedMs    int64   0+
            IsShare     bool    0+  tag 0
        Notes  []PeerLinkNotes  0+               # only the lists that are not empty
            Kind   string  0+                    # the name of the list, such as not_mirrored
            Total  int32   0+                    # with those that are left out
            Items  []PeerLinkNote  0+
                Name  string  0+
                Text  string  0+
                Count       int64  0+  tag 0
                SinceMs     int64  0+  tag 1
                IsHarmless  bool   0+  tag 2
        RoundAgeMs  int64  0+  tag 0  = -1       # the time since the start of the round that the coordinator describes
        # Every node knows these three.
        ExcludedTopics  string  0+  tag 1
        ExcludedGroups  string  0+  tag 2
        IsActive        int8    0+  tag 3  = -1 # link_table_is_active(); -1: unknown
        ShareGroupTotal  int32  0+  tag 4        # among GroupTotal
