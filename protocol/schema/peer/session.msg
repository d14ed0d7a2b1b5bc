# A node's session with the controller (raft-meta/controller/session.h). Node id and incarnation are those that
# the connection has proved.

data PeerHeartbeat 0 flexible 0+
    BrokerEpoch    int64  0+    # of its registration, as its own image has it; -1: none
    AppliedIndex   int64  0+
    TurnAgeMs      int64  0+    # of the oldest unfinished turn of a worker
    DiskAgeMs      int64  0+    # of the oldest unfinished disk operation
    Serving        bool   0+    # it has joined: it may be unfenced

data PeerHeartbeatResult 0 flexible 0+
    Error         int32  0+    # NOT_CONTROLLER: ask another node
    Fenced        bool   0+
    AppliedIndex  int64  0+    # the controller's
