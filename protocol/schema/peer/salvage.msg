# A node's salvage entries (storage/salvage/salvage.h), in the tag OWN_TAG_SALVAGE of DescribeCluster.
# broker/handlers/cluster/salvage_admin.h has the rules.

data PeerSalvageCall 0 flexible 0+
    Action    string  0+                         # list, read or drop
    NodeId    int32   0+                         # another node refuses the call
    Id        string  0+                         # list: the entries after this one, or all if it is empty
    Segment   int64   0+                         # read: the cursor, which begins with zeros
    Position  int64   0+

data PeerSalvageResult 0 flexible 0+
    ErrorCode     int16   0+
    ErrorMessage  string  0+  null = null
    IsLast        bool    0+                     # list and read: there is no further page
    NextId        string  0+                     # list: the Id of the next call
    HiddenCount   int32   0+                     # list: entries of this page whose topics the caller may not describe
    Entries  []PeerSalvageEntry  0+
        Id           string  0+
        Directory    string  0+                  # its name in the log directory
        Topic        string  0+
        TopicId      uuid    0+
        Partition    int32   0+
        Cause        string  0+
        LastEpoch    int32   0+
        StartOffset  int64   0+
        EndOffset    int64   0+
        SizeBytes    int64   0+
        CreatedMs    int64   0+
        ExpiresMs    int64   0+
    StartOffset   int64   0+                     # read: of the entry, which a further truncation may lower
    Batches       bytes   0+
    Damage        string  0+                     # read: if it is not empty, bytes after these batches are skipped
    Segment       int64   0+                     # read: the cursor of the next page
    Position      int64   0+
