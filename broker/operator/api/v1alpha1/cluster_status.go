package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// FluxmqClusterStatus is what the operator has observed, and the step that it has begun.
type FluxmqClusterStatus struct {
	// The generation of the resource that this status describes.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// Available, Progressing and Blocked, and for deployment tools Ready, Reconciling and Stalled.
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// Risks that do not block a step, such as a partition with only one replica.
	Warnings []string `json:"warnings,omitempty"`

	// When the nodes' certificate expires.
	CertificateNotAfter *metav1.Time `json:"certificateNotAfter,omitempty"`

	// The Secret with the certificate that new pods get. It follows the spec once that Secret has passed its checks.
	TLSSecret string `json:"tlsSecret,omitempty"`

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

	// The UID of the pod that the step stops, or of the claim that it deletes.
	UID string `json:"uid,omitempty"`

	// When the step was recorded.
	StartedAt metav1.Time `json:"startedAt,omitempty,omitzero"`
}
