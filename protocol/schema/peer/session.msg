# A node's session with the controller (raft-meta/controller/session.h). Node id and incarnation are those that
# the connection has proved.

data PeerHeartbeat 0 flexible 0+
    BrokerEpoch    int64  0+    # of its registration, as its own image has it; -1: none
    AppliedIndex   int64  0+
    TurnAgeMs      int64  0+    # of the oldest unfinished turn of a worker
    DiskAgeMs      int64  0+    # of the oldest unfinished disk operation
    Serving        bool   0+    # it has joined: it may be unfenced
    Directories    []PeerDirectory  0+  tag 0    # from fluxmq.version 20; see struct directory_vitals
        Id         uuid   0+
        Path       bytes  0+
        StallMs    int32  0+
        SyncMs     int32  0+
        SyncAgeMs  int32  0+
        WorkBytes  int64  0+
        IsFull     bool   0+  tag 0    # from fluxmq.version 21
        HasUncommitted  bool  0+  tag 1
    Suspect        int32  0+  tag 1  = -1    # from fluxmq.version 20; see silence_watch.h

data PeerHeartbeatResult 0 flexible 0+
    Error         int32  0+    # NOT_CONTROLLER: ask another node
    Fenced        bool   0+
    AppliedIndex  int64  0+    # the controller's
    WantsProbes   bool   0+  tag 0    # the controller is comparing disks
