# How an observer follows the committed log from a voter (raft-meta/quorum/raft_feed.c).

# A long poll: answered when there is something behind Index, when another node leads, or after a
# while. One is outstanding at a time.
data PeerFeedRequest 0 flexible 0+
    Index           int64  0+    # the observer has everything up to it
    SnapshotIndex   int64  0+    # of the snapshot that it is fetching; 0: none
    SnapshotOffset  int64  0+    # how much of that it has

data PeerFeed 0 flexible 0+
    Term            int64  0+
    LeaderId        int32  0+    # -1: the voter knows of none
    HeardMs         int64  0+    # how long ago the voter heard that leader
    AppliedIndex    int64  0+    # the voter's
    FirstIndex      int64  0+    # of Entries
    Entries         []PeerFeedEntry  0+
        Data        bytes  0+  null    # commands; null: nothing for the state machine
    SnapshotIndex   int64  0+    # of the snapshot that SnapshotData is a piece of; 0: none
    SnapshotBytes   int64  0+    # of the whole
    SnapshotOffset  int64  0+
    SnapshotData    bytes  0+
