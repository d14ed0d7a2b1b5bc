# The calls of `fluxmq tier`, in the tag OWN_TAG_TIER of DescribeCluster.
# broker/handlers/cluster/tier_admin.h has the actions and their rules.

data PeerTierCall 0 flexible 0+
    Action             string    0+
    NodeId             int32     0+  = -1        # if it is not -1, another node refuses the call
    TopicId            uuid      0+              # status, plan and adopt: the cursor, which begins with zeros
    Partition          int32     0+
    Topics             []string  0+              # status: only these; all if it is empty
    OnlyLed            bool      0+              # status, plan and adopt: only the partitions that the node leads
    Token              uuid      0+              # adopt and commit: what fence has returned
    Folder             uuid      0+              # restore and borrow: which one; retired: the folders after this one
    Name               string    0+              # restore: of the new topic
    ReplicationFactor  int16     0+  = -1
    ValidateOnly       bool      0+
    Items  []PeerTierItem  0+                    # survey, heads, verify and compare
        Folder     uuid   0+
        TopicId    uuid   0+
        Partition  int32  0+
        Offset     int64  0+                     # verify: where to go on; compare: the head's tiered end
        Epoch      int32  0+                     # compare: the head's last leader epoch
    AtMs               int64     0+  tag 0  = -1 # borrow: as of this time; -1: all that the bucket has
    MayFallBack        bool      0+  tag 1       # restore: the owner may delete the heads of broken manifests
    AcceptsLoss        bool      0+  tag 2       # adopt: also if records can be neither kept nor salvaged

data PeerTierResult 0 flexible 0+
    ErrorCode      int16   0+
    ErrorMessage   string  0+  null = null
    StoreStatus    string  0+                    # s3_status_name(), if the store has caused the error
    NodeId         int32   0+  = -1
    HasStore       bool    0+                    # remote.log.storage.system.enable
    HasToken       bool    0+                    # these two are the image's (TS9)
    IsOwnerStored  bool    0+
    Owner          string  0+                    # this, other or none; empty if the call has not read it
    Location       string  0+                    # probe: the bucket and the prefix
    Token          uuid    0+                    # fence
    IsLast         bool    0+                    # there is no further page; recheck and checked: no check is pending
    TopicId        uuid    0+                    # the cursor of the next page
    Partition      int32   0+
    Folder         uuid    0+
    DoneCount      int32   0+                    # the call has served that many of the items, from the first on
    HiddenCount    int32   0+                    # rows of topics that the caller may not describe
    EmptyingError  string  0+                    # retired: why this node cannot empty a folder
    ReplicationFactor  int32  0+                 # restore
    FolderIds  []uuid  0+                        # folders
    Folders  []PeerTierFolder  0+
        Folder          uuid     0+
        State           string   0+              # in-use, retired, emptying or unknown
        Topic           string   0+              # by the image; empty if the state is unknown
        PartitionCount  int32    0+
        RetiredMs       int64    0+  = -1
        EmptiedMs       int64    0+  = -1        # when the delete delay ends
        Partitions      []int32  0+              # survey: those that have objects
        Error           string   0+
        BorrowerCount   int32    0+  tag 0 
    Partitions  []PeerTierPartition  0+
        Topic             string  0+
        TopicId           uuid    0+
        Folder            uuid    0+
        Partition         int32   0+
        Leader            int32   0+  = -1
        # From the image in status, and otherwise from the bucket's newest manifest.
        Generation        int64   0+
        StartOffset       int64   0+
        EndOffset         int64   0+
        EndEpoch          int32   0+  = -1
        SizeBytes         int64   0+
        GapOffset         int64   0+
        GapEndOffset      int64   0+
        # Only the leader knows these.
        LocalStartOffset  int64   0+  = -1
        LogEndOffset      int64   0+  = -1
        BacklogBytes      int64   0+  = -1
        Problem           string  0+             # tier_problem_name(); empty if there is none
        ProblemMs         int64   0+  = -1
        ReadError         string  0+
        ReadErrorMs       int64   0+  = -1
        DropsLog          bool    0+             # compare: TS5 would restart the log
        # From the bucket.
        PartitionCount    int32   0+
        WrittenMs         int64   0+  = -1
        HeadCount         int32   0+             # of the newest generation
        Adopts            bool    0+             # plan and adopt: the head replaces the image's manifest
        ImageEndOffset    int64   0+
        NextOffset        int64   0+  = -1       # verify: where the next call goes on; -1: it is finished
        ObjectCount       int64   0+
        Error             string  0+
        # status: what this node's checks of the bucket have found (broker/tier/tier_findings.h).
        CheckedMs         int64   0+  tag 0 = -1
        Findings  []PeerTierFinding  0+  tag 1
            Kind       string  0+
            Offset     int64   0+
            EndOffset  int64   0+
            Text       string  0+
        Tenure            string  0+  tag 2      # status: as the result's
        # plan and adopt. See struct tier_adoption.
        Outcome            string  0+  tag 3
        ImageStartOffset   int64   0+  tag 4
        BucketStartOffset  int64   0+  tag 5  = -1
        DiffersOffset      int64   0+  tag 6  = -1
        DeletedCount       int64   0+  tag 7
        LostCount          int64   0+  tag 8
        CopiedCount        int64   0+  tag 9
        CopiedBytes        int64   0+  tag 10
        PausesCleanup      bool    0+  tag 11
        UncheckedOffset    int64   0+  tag 12
        UncheckedCount     int64   0+  tag 13
    Configs  []PeerTierConfig  0+                # restore
        Key        string  0+
        Value      string  0+
        IsDropped  bool    0+                    # the manifest has it, and the new topic does not
    OnlyBorrows      bool    0+  tag 0           # the cluster has borrowers, and nothing to upload or to delete
    Tenure           string  0+  tag 1           # restore and borrow: borrows or borrows-until-claim; empty: owns
    BrokenHeadCount  int32   0+  tag 2           # restore: the heads above the manifests that were chosen
    Lacks  []PeerTierLack  0+  tag 3             # restore and borrow
        Partition  int32   0+
        Offset     int64   0+
        EndOffset  int64   0+                    # -1: it is not known
        Cause      string  0+
