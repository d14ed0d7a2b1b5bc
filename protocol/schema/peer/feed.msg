# How an observer follows the committed log from a voter (raft-meta/quorum/raft_feed.c).
#
# A request with a Stream opens a stream of responses, and the observer acknowledges each response
# with another request. Releases that know only fluxmq.version 10 or less ignore the tagged fields.
# With such a peer each request is a long poll, and gets one response.

data PeerFeedRequest 0 flexible 0+
    Index           int64  0+    # the observer has everything up to it
    SnapshotIndex   int64  0+    # of the snapshot that it is fetching; 0: none
    SnapshotOffset  int64  0+    # how much of that it has
    Stream          int64  0+  tag 0    # a number that this process has not used before
    Received        int64  0+  tag 1    # responses of that stream; 0 opens it
    BacklogIndex    int64  0+  tag 2    # it has the entries after SnapshotIndex up to this one
    TakesBatches    bool   0+  tag 3    # entries that do not concern it may wait, from fluxmq.version 21
    Closes          bool   0+  tag 4    # it has moved to another voter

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
    Stream          int64  0+  tag 0
    Sequence        int64  0+  tag 1    # counts from 1; 0: the voter does not know the stream
    TransferIndex   int64  0+  tag 2    # of the snapshot in transfer, which Entries follow; 0: none
    NeedsNoAck      bool   0+  tag 3    # only for an observer that takes batches
