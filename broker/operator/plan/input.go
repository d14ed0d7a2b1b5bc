package plan

import "time"

// Input is what the user wants and what was observed. The caller reads Kubernetes without a cache,
// and plans nothing if such a read fails. The order of the slices does not matter.
type Input struct {
	Now time.Time
	// ReadyFor is how long the other pods must have been ready before a pod stops (O2). It is also
	// the pause before a failed MoveJob runs again. A pod has ten times as long to start.
	ReadyFor time.Duration
	// NameWait is how long a restarted node waits for DNS caches. A pod has at least twice as long to start.
	NameWait time.Duration

	Spec   Spec
	Record Record
	// ClusterID is the id in the resource's status, or empty.
	ClusterID string

	Secret   *Secret // nil if it does not exist
	Sets     []Set
	Pods     []Pod // the pods of nodes, without those of Jobs
	Claims   []Claim
	CheckJob *CheckJob // nil if it does not exist
	MoveJob  *MoveJob  // nil if it does not exist

	// Cluster is nil if the brokers could not be asked. ClusterError then says why.
	Cluster      *Cluster
	ClusterError string
}

// Spec is the part of a FluxmqCluster that decisions depend on.
type Spec struct {
	// ExistingClusterID, if set, is the only id that the cluster may have. It allows a new Secret for kept claims.
	ExistingClusterID string

	Pools              []Pool
	Paused             bool
	RebalanceOnScaleUp bool
	FeatureLevel       int32 // 0 leaves the level alone
	Replace            *Replace
	// Refusal is a sentence that says why the resource cannot be applied, or empty. With a refusal,
	// only claims grow.
	Refusal string
}

// Pool asks for the nodes FirstID to FirstID+Replicas-1, of which the first Voters vote.
type Pool struct {
	Name                      string
	FirstID, Replicas, Voters int32
	Broker                    bool // false for dedicated controllers, which must all vote
	// Revision changes exactly when the pool needs a new template. It does not depend on the number
	// of replicas, on the size of the volumes or on the operator's version.
	Revision     string
	StorageBytes int64
	// Obstacle is that of the wanted pod template, while the StatefulSet has another one.
	Obstacle Obstacle
}

// Obstacle says why no pod could start from a template (O10). The zero value means that one could.
type Obstacle struct {
	Reason, Clause string
}

// Replace asks for the deletion of one claim.
type Replace struct {
	Node     int32
	ClaimUID string
}

// Secret is the cluster's identity (O6).
type Secret struct {
	ClusterID string
	// Formed says that every pod that starts from now on formats with --no-initial-controllers.
	Formed bool
	// Drained lists the nodes that a MoveJob may have cordoned (O12).
	Drained []int32
}

// Set is a pool's StatefulSet. Its pool may have been removed from the Spec.
type Set struct {
	Pool              string
	FirstID, Replicas int32
	Revision          string // the Pool.Revision of its pod template
	ClusterID         string // that of its claim template, which cannot change
	Stale             bool   // status.observedGeneration is behind metadata.generation
	Deleting          bool
	Reverted          bool // its last update went back to an earlier revision
	Obstacle          Obstacle
}

// Health is what a node's HTTP port responded during this observation.
type Health int

const (
	Unknown Health = iota // it was not asked, or did not respond
	Joining               // /ready responded with 503: it recovers its logs or waits for the quorum
	Behind                // /ready responded with 200, and /in-sync with 503
	InSync                // /in-sync responded with 200
)

// Pod is a node's pod.
type Pod struct {
	Pool     string
	Node     int32
	UID      string
	Revision string // the Pool.Revision of the template that it was made from
	// Adapted says that dynamic configs make up for all that the pod lacks of its template (O11).
	Adapted bool
	// RestartAsked says that the pod is older than a `kubectl rollout restart`.
	RestartAsked bool
	CreatedAt    time.Time
	Deleting     bool
	// RunningSince is when the node's container started, or zero if it is not running.
	RunningSince time.Time
	// ReadySince is when the condition Ready became true, or zero if it is not true.
	ReadySince time.Time
	Health     Health
	// OnlyLags says that the node is Behind only because it is outside an ISR. So it is not fenced,
	// and the quorum has confirmed its view.
	OnlyLags bool
	// Full says that the node refuses records for lack of space.
	Full bool
	// Finding is what `fluxmq status` says about the node's volume, or empty.
	Finding string
	// Problem says why the pod cannot run, such as ImagePullBackOff, Unschedulable or the last
	// output of a container that failed. It is empty during a normal start.
	Problem string
}

// Claim is a node's PersistentVolumeClaim. It outlives its pod, its pool and the resource.
type Claim struct {
	Pool           string
	Node           int32
	UID            string
	ClusterID      string // empty if the claim is not marked with one
	RequestedBytes int64
	CapacityBytes  int64 // 0 if the claim is not bound
	Deleting       bool
	// GrownAt is set while the volume has grown and its file system has not. It says since when.
	GrownAt time.Time
	Resize  Resize
}

// Resize is a growth that the storage driver is working on, or has failed at. It is zero if there is none.
type Resize struct {
	Since time.Time
	Error string
}

// JobState says how far a Job is.
type JobState int

const (
	JobRunning JobState = iota // also while its pod is pending
	JobSucceeded
	JobFailed
)

// Job is what both kinds of Job have. Each kind has one fixed name in a cluster.
type Job struct {
	UID        string
	State      JobState
	FinishedAt time.Time
	Deleting   bool
	// Problem is the last output of a failed Job, or says why the pod of a running Job cannot start.
	Problem string
}

// CheckJob runs --print-config with the image and the config of one revision of a pool.
type CheckJob struct {
	Job
	Pool, Revision string
}

// MoveJob runs `fluxmq node decommission` or `fluxmq cluster rebalance`.
type MoveJob struct {
	Job
	Kind  ActionKind // StartDecommission or StartRebalance
	Nodes []int32    // the Action.Nodes that it was started with
	// OldRate says that the resource asks for another rate than the Job has.
	OldRate bool
}

// Cluster is what the brokers report. It comes from a broker that is InSync or OnlyLags, if there
// is one.
type Cluster struct {
	ID string
	// Brokers lists the registered brokers, including the fenced ones (DescribeCluster version 2).
	Brokers    []Broker
	Quorum     Quorum
	Partitions []Partition
	// FeatureLevel is the level of fluxmq.version. MaxFeatureLevel is the highest level that the
	// responding broker supports. Each is 0 if it is unknown.
	FeatureLevel, MaxFeatureLevel int32
	// Heals says that cluster.healing is on, so the cluster balances itself.
	Heals bool
}

// Broker is a registered broker.
type Broker struct {
	ID     int32
	Fenced bool
	Cause  string // why it is fenced, or empty
}

// Quorum is a response to DescribeQuorum.
type Quorum struct {
	Leader int32 // -1 if there is none
	// FromLeader says that the leader itself responded. Only then is a voter's Lag current. A
	// dedicated controller cannot be asked.
	FromLeader bool
	Voters     []Voter
}

// Voter is a member of the quorum.
type Voter struct {
	ID int32
	// Lag is the leader's LastCaughtUpTimestamp minus this voter's, or negative if that is unknown.
	Lag time.Duration
}

// Partition is one partition of any topic.
type Partition struct {
	Topic    string
	Index    int32
	Leader   int32   // -1 if there is none
	Replicas []int32 // including those that a reassignment adds or removes
	ISR      []int32
	// FromLeader says that Leader, Replicas and ISR are from the leader's own response.
	FromLeader bool
	MinISR     int32 // the topic's min.insync.replicas, or 0 if it is unknown
}
