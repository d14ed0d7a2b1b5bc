package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// FluxmqClusterStatus is what the operator has observed, and the step that it has begun.
type FluxmqClusterStatus struct {
	// The generation of the resource that this status describes.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// Available, Progressing and Blocked.
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// What the operator does or waits for.
	Message string `json:"message,omitempty"`

	// The id of the cluster.
	ClusterID string `json:"clusterId,omitempty"`

	// The address for clients inside Kubernetes. It is set once the cluster has formed.
	BootstrapServers string `json:"bootstrapServers,omitempty"`

	// The number of nodes.
	// +optional
	Nodes int32 `json:"nodes"`

	// The number of nodes whose pod is ready.
	// +optional
	ReadyNodes int32 `json:"readyNodes"`

	// The number of nodes whose pod matches the spec.
	// +optional
	UpdatedNodes int32 `json:"updatedNodes"`

	// The cluster's level of the feature `fluxmq.version`.
	FeatureLevel int32 `json:"featureLevel,omitempty"`

	// Whether brokers were added, and no rebalance has finished since.
	RebalancePending bool `json:"rebalancePending,omitempty"`

	// The disruption that has begun. A restarted operator checks it again and continues it.
	Step *Step `json:"step,omitempty"`
}

// Step is a disruption. It is written to the status before it begins, so that only one runs at a time (O1).
type Step struct {
	// What the step does.
	Kind string `json:"kind"`

	// The id of the node.
	// +optional
	Node int32 `json:"node"`

	// The pool of the node.
	Pool string `json:"pool,omitempty"`

	// The pod that the step stops.
	PodUID types.UID `json:"podUID,omitempty"`

	// The claim that the step deletes.
	ClaimUID types.UID `json:"claimUID,omitempty"`

	// When the step was recorded.
	StartedAt metav1.Time `json:"startedAt,omitempty,omitzero"`
}
