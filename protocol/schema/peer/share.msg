# The calls of broker/share/share_client.h, in the tag OWN_TAG_SHARE of DescribeCluster.
# broker/share/share_server.h has the rules, and broker/share/share_record.h has the formats of keys and states.

data PeerShareRequest 0 flexible 0+
    NodeId      int32  0+
    Token       uuid   0+    # broker/replicas/follower_token.h
    Session     int64  0+    # random, and new for each connection
    ImageIndex  int64  0+    # of the caller's image
    Calls  []PeerShareCall  0+
        Id           int64  0+
        Kind         int8   0+    # enum share_call_kind
        Key          bytes  0+
        StateEpoch   int64  0+
        LeaderEpoch  int32  0+
        Sequence     int64  0+
        State        bytes  0+    # of a write

# The results may belong to any request of the session.
data PeerShareResponse 0 flexible 0+
    ErrorCode  int16  0+    # if it is set, no call of the request was served
    Results  []PeerShareResult  0+
        Id         int64  0+
        ErrorCode  int16  0+
        Value      bytes  0+    # a state or a PeerShareProgress; empty if there is none
        Sequence   int64  0+  tag 0    # the stored one, with OUT_OF_ORDER_SEQUENCE_NUMBER

data PeerShareProgress 0 flexible 0+
    LeaderEpoch          int32   0+
    LogStartOffset       int64   0+
    LogEndOffset         int64   0+
    IsLoaded             bool    0+
    StartOffset          int64   0+
    Lag                  int64   0+
    AcquiredCount        int64   0+
    ArchivingCount       int64   0+
    OldestHolder         string  0+
    OldestHeldOffset     int64   0+
    OldestHeldMs         int64   0+
    OldestDeliveryCount  int16   0+
    OldestUnfinishedMs   int64   0+
    EpochEndOffset       int64   0+

# In the tag OWN_TAG_SHARE_DROPS. See struct share_drops in raft-meta/image/share_table.h.
data PeerShareDrops 0 flexible 0+
    Count        int64  0+
    FirstOffset  int64  0+
    LastOffset   int64  0+
