package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// FluxmqCluster is a cluster of fluxmq nodes. Deleting it keeps the volume claims and the Secrets.
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:shortName=fmq,categories=fluxmq
// +kubebuilder:printcolumn:name=Nodes,type=integer,JSONPath=`.status.nodes`
// +kubebuilder:printcolumn:name=Ready,type=integer,JSONPath=`.status.readyNodes`
// +kubebuilder:printcolumn:name=Updated,type=integer,JSONPath=`.status.updatedNodes`
// +kubebuilder:printcolumn:name=Available,type=string,JSONPath=`.status.conditions[?(@.type=="Available")].status`
// +kubebuilder:printcolumn:name=Blocked,type=string,JSONPath=`.status.conditions[?(@.type=="Blocked")].status`
// +kubebuilder:printcolumn:name=Age,type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name=Status,type=string,JSONPath=`.status.conditions[?(@.type=="Progressing")].message`
// +kubebuilder:printcolumn:name=Bootstrap,type=string,JSONPath=`.status.bootstrapServers`,priority=1
type FluxmqCluster struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   FluxmqClusterSpec   `json:"spec"`
	Status FluxmqClusterStatus `json:"status,omitempty"`
}

// FluxmqClusterList is a list of clusters.
// +kubebuilder:object:root=true
type FluxmqClusterList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []FluxmqCluster `json:"items"`
}

// FluxmqClusterSpec is the cluster that the user wants.
type FluxmqClusterSpec struct {
	// The image of the nodes. A change restarts the pods in turn.
	// +kubebuilder:validation:MaxLength=512
	Image string `json:"image"`

	// When Kubernetes pulls the image.
	// +kubebuilder:validation:Enum=Always;IfNotPresent;Never
	// +kubebuilder:default=IfNotPresent
	ImagePullPolicy corev1.PullPolicy `json:"imagePullPolicy,omitempty"`

	// The Secrets with which Kubernetes pulls the image.
	// +kubebuilder:validation:MaxItems=16
	ImagePullSecrets []corev1.LocalObjectReference `json:"imagePullSecrets,omitempty"`

	// Keys of `server.properties`, with quoted values. A change restarts the pods in turn.
	// +kubebuilder:default={}
	Config Config `json:"config,omitempty"`

	// The keys of `config` that may change even if that can delete records, as a shorter retention does.
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=249
	// +listType=set
	AllowDataLoss []string `json:"allowDataLoss,omitempty"`

	// The groups of nodes. Each is one StatefulSet. If you remove a pool, its nodes are emptied first.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=16
	// +listType=map
	// +listMapKey=name
	Pools []Pool `json:"pools"`

	// TLS on the client and controller listeners.
	// +kubebuilder:default={}
	TLS TLS `json:"tls,omitempty"`

	// SCRAM-SHA-512 and ACLs, with the super user `admin`.
	// +kubebuilder:default={}
	SASL SASL `json:"sasl,omitempty"`

	// A listener for clients outside Kubernetes, with one Service for each broker and one for bootstrapping.
	// +kubebuilder:default={}
	External External `json:"external,omitempty"`

	// The REST API of the schema registry.
	SchemaRegistry SchemaRegistry `json:"schemaRegistry,omitempty"`

	// How Prometheus finds the nodes, which always serve their metrics on port 9644.
	Monitoring Monitoring `json:"monitoring,omitempty"`

	// The DNS domain of the Kubernetes cluster. It cannot change.
	// +kubebuilder:default=cluster.local
	// +kubebuilder:validation:MaxLength=63
	ClusterDomain string `json:"clusterDomain,omitempty"`

	// The level to which the feature `fluxmq.version` is raised once all pods are updated. That cannot be undone. If the
	// field is not set, the level stays as it is.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=32767
	FeatureLevel int32 `json:"featureLevel,omitempty"`

	// If it is true, the operator takes no further step.
	Paused bool `json:"paused,omitempty"`

	// Any text, such as the time. A change restarts the pods in turn.
	// +kubebuilder:validation:MaxLength=64
	RestartedAt string `json:"restartedAt,omitempty"`

	// Whether replicas are moved to new brokers.
	// +kubebuilder:default=true
	RebalanceOnScaleUp *bool `json:"rebalanceOnScaleUp,omitempty"`

	// How long all other pods must have been ready before a serving pod is stopped. Clients reconnect meanwhile.
	// +kubebuilder:default=30
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=3600
	MinReadySeconds *int32 `json:"minReadySeconds,omitempty"`

	// Deletes the claim of a node whose volume is lost, so that the node starts with an empty one.
	Replace *Replace `json:"replace,omitempty"`
}

// SchemaRegistry configures the schema registry.
type SchemaRegistry struct {
	// Whether the brokers serve it, on port 8081. It has the TLS and the users of the client listener.
	Enabled bool `json:"enabled,omitempty"`
}

// Monitoring configures the discovery of the nodes' metrics.
type Monitoring struct {
	// Whether the operator creates a PodMonitor. That needs the Prometheus operator.
	PodMonitor bool `json:"podMonitor,omitempty"`

	// The labels by which your Prometheus selects the PodMonitor.
	// +kubebuilder:validation:MaxProperties=32
	Labels map[string]string `json:"labels,omitempty"`
}

// Replace names a claim to delete (O5).
type Replace struct {
	// The id of the node.
	// +kubebuilder:validation:Minimum=0
	Node int32 `json:"node"`

	// The `metadata.uid` of the node's claim. The new claim gets another one, so the field acts only once.
	ClaimUID types.UID `json:"claimUID"`
}
