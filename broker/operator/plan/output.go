package plan

import "time"

// Plan is the result of Next. The caller does the following, in this order:
//
//  1. It writes Record and the conditions to the status, with the resource version that it read.
//  2. If that succeeded or nothing had changed, it performs Action.
//  3. It grows the claims and keeps the other objects current, even if Action failed (O8).
//
// If Record differs from Input.Record, Action is None, so a step is checked again after it has been
// recorded (O1). After a new Record or an Action, the caller observes again at once.
type Plan struct {
	Record     Record
	Action     Action
	GrowClaims []ClaimSize
	// Serve says that the clients' Services may be created (O6). If it is false, existing ones stay.
	Serve bool

	// Progressing always has a message. If Blocked is true, Progressing is false and repeats its
	// message. No message holds a time, so a cluster that does not change causes no writes.
	Available, Progressing, Blocked Condition
	Warnings                        []string
}

// Record is what the planner keeps in the resource's status.
type Record struct {
	Step Step
	// RebalancePending says that brokers were added, and have not got their share of replicas yet.
	RebalancePending bool
}

// Step is the one disruption that may run (O1). The zero value means that there is none.
type Step struct {
	Kind      StepKind
	Pool      string // for StepRestart and StepReplace
	Node      int32  // for StepRestart and StepReplace
	UID       string // the pod's for StepRestart, and the claim's for StepReplace
	StartedAt time.Time
}

// StepKind names a disruption. The values are stored in the status.
type StepKind string

const (
	StepRestart   StepKind = "Restart"
	StepReplace   StepKind = "Replace"
	StepShrink    StepKind = "Shrink"
	StepRebalance StepKind = "Rebalance"
)

// Action is one write. The comment of each kind names the fields that it uses.
type Action struct {
	Kind     ActionKind
	Pool     string
	Node     int32
	Nodes    []int32 // in ascending order
	UID      string  // the precondition of an eviction or a deletion
	Replicas int32
	Level    int32
	Message  string // a sentence for the event and the log
}

// ActionKind names a write. It also serves as the reason of the event.
type ActionKind string

const (
	None ActionKind = ""
	// CreateSecret creates the Secret with a new cluster id.
	CreateSecret ActionKind = "CreateSecret"
	// MarkFormed sets Secret.Formed for good.
	MarkFormed ActionKind = "MarkFormed"
	// StartCheck creates the CheckJob for the wanted revision of Pool.
	StartCheck ActionKind = "StartCheck"
	// DeleteCheckJob deletes the CheckJob with UID.
	DeleteCheckJob ActionKind = "DeleteCheckJob"
	// CreateSet creates the StatefulSet of Pool with Replicas, which can be more than the Spec's.
	CreateSet ActionKind = "CreateSet"
	// UpdateSet gives the StatefulSet of Pool the wanted pod template, and keeps its replicas.
	UpdateSet ActionKind = "UpdateSet"
	// ScaleSet sets only the Replicas of the StatefulSet of Pool, with the observed resource version
	// as a precondition. The pool may be missing from the Spec.
	ScaleSet ActionKind = "ScaleSet"
	// DeleteSet deletes the StatefulSet of Pool, with the same precondition. It has no pods.
	DeleteSet ActionKind = "DeleteSet"
	// EvictPod evicts the pod with Pool, Node and UID. The disruption budget may refuse that.
	EvictPod ActionKind = "EvictPod"
	// DeletePod deletes the pod with Pool, Node and UID, as O3 or O9 allows. The pod keeps its grace
	// period. The observed resource version is a precondition, because the pod may have started since.
	DeletePod ActionKind = "DeletePod"
	// DeleteClaim deletes the claim with Pool, Node and UID.
	DeleteClaim ActionKind = "DeleteClaim"
	// StartDecommission creates the MoveJob that decommissions all Nodes with one command. It first
	// adds them to Secret.Drained.
	StartDecommission ActionKind = "StartDecommission"
	// StartRebalance creates the MoveJob that rebalances. Nodes is only stored with the Job.
	StartRebalance ActionKind = "StartRebalance"
	// DeleteMoveJob deletes the MoveJob with UID in the foreground, so that it outlives its pod.
	DeleteMoveJob ActionKind = "DeleteMoveJob"
	// Uncordon lets Node get replicas again, and then removes it from Secret.Drained.
	Uncordon ActionKind = "Uncordon"
	// RaiseFeatureLevel raises fluxmq.version to Level.
	RaiseFeatureLevel ActionKind = "RaiseFeatureLevel"
)

// ClaimSize is a new storage request for a claim.
type ClaimSize struct {
	Pool  string
	Node  int32
	UID   string
	Bytes int64
}

// Condition is a condition of the resource. Reason is one word in CamelCase, and is never empty.
type Condition struct {
	Status          bool
	Reason, Message string
}
