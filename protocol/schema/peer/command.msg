# What a node asks of the leader (raft-meta/quorum/raft_node.h).

# `Term` is that of the leadership that the sender knows; another leadership refuses it.
data PeerForward 0 flexible 0+
    Term       int64  0+
    RequestId  int64  0+
    Command    bytes  0+    # a packed MetaCommand

# Only what has not entered the log is answered: refused, or validated. The proposer learns of the
# rest by applying it.
data PeerForwardResult 0 flexible 0+
    RequestId  int64  0+
    Error      int32  0+
    Outcome    bytes  0+  null = null    # a packed MetaOutcome

data PeerBarrier 0 flexible 0+
    Term       int64  0+
    RequestId  int64  0+

data PeerBarrierResult 0 flexible 0+
    RequestId  int64  0+
    Error      int32  0+
    Index      int64  0+    # what was committed when it was asked lies at or before

# The leader's view of the quorum, told to all from time to time.
data PeerQuorumView 0 flexible 0+
    struct PeerQuorumVoter 0+
        NodeId          int32  0+
        DirectoryId     uuid   0+
        LogEndOffset    int64  0+
        LastFetchMs     int64  0+
        LastCaughtUpMs  int64  0+
    Term           int64  0+
    LeaderId       int32  0+
    HighWatermark  int64  0+
    Voters         []PeerQuorumVoter  0+
    Observers      []PeerQuorumVoter  0+
