# What one broker stores, and how busy its replicas are. broker/replicas/load_report.h makes it, and
# broker/planner/loads.h reads it.

data PeerLoad 0 flexible 0+
    NodeId         int32  0+
    DeletingBytes  int64  0+                     # of removed replicas that wait for file.delete.delay.ms
    Dirs  []PeerLoadDir  0+                      # in the order of log.dirs
        FileSystem   int32  0+                   # the index of the first directory on the same one
        TotalBytes   int64  0+                   # of the file system; 0: it is not known
        UsableBytes  int64  0+                   # what records may still take there, above the reserve
        IsFailed     bool   0+
        IsCordoned   bool   0+
        # Parts of UsableBytes (protocol/base/space_account.h). Release 0.4.0 sends neither.
        LastCopyBytes    int64  0+  tag 0
        DisposableBytes  int64  0+  tag 1
    Topics  []PeerLoadTopic  0+
        TopicId  uuid  0+
        Replicas  []PeerLoadReplica  0+
            Partition   int32  0+
            LocalBytes  int64  0+
            CopyBytes   int64  0+                # what a new replica would fetch from this one
            SwingBytes  int64  0+                # what retention or compaction frees at a time
            WriteRate   int64  0+                # bytes per second; a follower in the ISR measures it too
            ReadRate    int64  0+                # of the consumers that read this replica
            Dir         int16  0+                # its index in Dirs
            IsSuspect   bool   0+                # the scrubber has found damage or a difference, and it is online
