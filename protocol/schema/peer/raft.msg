# The messages of raft, between nodes that know each other (raft-meta/transport/raft_wire.h).

data PeerRaftEnvelope 0 flexible 0+
    From           int64  0+
    FromDirectory  uuid   0+
    To             int64  0+
    ToDirectory    uuid   0+
    Installing     bool   0+    # the sender's disk is busy with a snapshot that it received

data PeerRequestVote 0 flexible 0+
    Term           int64  0+
    CandidateId    int64  0+
    LastLogIndex   int64  0+
    LastLogTerm    int64  0+
    DisruptLeader  bool   0+
    PreVote        bool   0+

data PeerRequestVoteResult 0 flexible 0+
    Term         int64  0+
    VoteGranted  bool   0+
    PreVote      int8   0+    # 0 unknown, 1 true, 2 false

data PeerAppendEntries 0 flexible 0+
    Term          int64  0+
    PrevLogIndex  int64  0+
    PrevLogTerm   int64  0+
    LeaderCommit  int64  0+
    Entries       []PeerEntry  0+
        Term  int64  0+
        Type  int8   0+    # 1 command, 2 barrier, 3 change of members
        Data  bytes  0+

data PeerAppendEntriesResult 0 flexible 0+
    Term          int64  0+
    Rejected      int64  0+
    LastLogIndex  int64  0+

data PeerTimeoutNow 0 flexible 0+
    Term          int64  0+
    LastLogIndex  int64  0+
    LastLogTerm   int64  0+

# An InstallSnapshot: this, and chunks until TotalBytes have come.
data PeerSnapshotBegin 0 flexible 0+
    Term        int64  0+
    LastIndex   int64  0+
    LastTerm    int64  0+
    ConfIndex   int64  0+
    Servers     []PeerSnapshotServer  0+
        Id       int64   0+
        Address  string  0+
        Role     int8    0+
    TotalBytes  int64  0+

data PeerSnapshotChunk 0 flexible 0+
    LastIndex  int64  0+
    Offset     int64  0+
    Data       bytes  0+
