# What two nodes tell each other before and beside everything else (raft-meta/transport/raft_transport.h).

data PeerHello 0 flexible 0+
    ProtocolVersion  int16   0+
    ClusterId        string  0+    # "" while the node has no cluster
    NodeId           int32   0+
    DirectoryId      uuid    0+
    Incarnation      uuid    0+    # zero, unless the legacy handshake needs it
    VotersDigest     int64   0+    # of controller.quorum.voters as the node has it
    Nonce            bytes   0+
    Handshake        int8    0+  tag 0    # 2: raft-meta/transport/peer_handshake.h; absent: the legacy handshake
    Share            bytes   0+  tag 1    # of SPAKE2; absent without cluster.secret

data PeerProof 0 flexible 0+
    Mac          bytes  0+           # empty: the sender has no cluster.secret
    Incarnation  uuid   0+  tag 0    # the sender's, encrypted
    InUse        bool   0+  tag 1    # another process is connected under the dialer's identity

data PeerRefusal 0 flexible 0+
    Reason  string  0+

data PeerPing 0 flexible 0+

data PeerStateMessage 0 flexible 0+
    ClusterId  string  0+
    Formed     bool    0+    # it has raft files
    First      bool    0+    # Voters are the first configuration, entry 1 of the log
    Voters     []PeerVoter  0+
        RaftId       int64  0+
        NodeId       int32  0+
        DirectoryId  uuid   0+
    Served        bool  0+  tag 0    # it has been part of its cluster, as a voter or as an observer
    KnowsHistory  bool  0+  tag 1    # HasRegistered is up to date
    Known         []PeerKnownVoter  0+  tag 2    # the voters of its metadata, with their addresses
        RaftId         int64   0+    # 0: it knows only the node id and the address
        NodeId         int32   0+
        DirectoryId    uuid    0+
        Host           string  0+
        Port           uint16  0+    # 0: the address is unknown
        HasRegistered  bool    0+
