# Between the controller and the brokers (docs/internals/healing.md).

# The payload of PEER_HEALING.
data PeerHealingFrame 0 flexible 0+
    Kind        int8   0+    # enum healing_frame_kind
    Round       int64  0+
    DiskWaitMs  int32  0+    # with a load: the longest sync or stall of the broker's directories
    Body        bytes  0+    # a PeerLoad, a PeerHealing, or nothing

# The result of a round. Each broker keeps the last one, and sends it in DescribeCluster.
data PeerHealing 0 flexible 0+
    Mode          int8      0+    # enum healing_mode
    AgeMs         int64     0+  = -1    # set by the broker; -1: it has no report
    Waits         string    0+    # a clause that says why no move starts; empty: nothing prevents that
    Notes         []string  0+    # sentences about what it cannot do; they name no topic
    RunningMoves  int32     0+
    PlannedMoves  int32     0+
    PlannedBytes  int64     0+
    Moves         []Move    0+    # the running ones, and the first planned ones
        Topic        string   0+
        Partition    int32    0+
        Reason       int8     0+    # enum move_reason
        IsRunning    bool     0+
        From         []int32  0+
        To           []int32  0+
        Bytes        int64    0+
        CopiedBytes  int64    0+
    Throttles     []Throttle  0+
        NodeId          int32  0+
        BytesPerSecond  int64  0+
    # Release 0.4.0 sends none of these.
    UnrepairedReplicas  int32  0+  tag 0    # are due for a replacement, and get none
    UnrelievedBrokers   int32  0+  tag 1    # need relief, and get none
    NarrowPartitions    int32  0+  tag 2    # could be in more racks, if those had space
