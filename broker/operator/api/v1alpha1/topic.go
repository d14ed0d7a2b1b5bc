package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// FluxmqTopic is a topic of a cluster in the same namespace.
// +kubebuilder:validation:XValidation:rule="has(self.spec.topicName) || size(self.metadata.name) <= 249",message="metadata.name is longer than the 249 characters of a topic's name. Shorten it, or set spec.topicName."
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:shortName=fmqt,categories=fluxmq
// +kubebuilder:printcolumn:name=Cluster,type=string,JSONPath=`.spec.cluster`
// +kubebuilder:printcolumn:name=Partitions,type=integer,JSONPath=`.status.partitions`
// +kubebuilder:printcolumn:name=Replicas,type=integer,JSONPath=`.status.replicationFactor`
// +kubebuilder:printcolumn:name=Ready,type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name=Age,type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name=Message,type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].message`
type FluxmqTopic struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   FluxmqTopicSpec   `json:"spec"`
	Status FluxmqTopicStatus `json:"status,omitempty"`
}

// FluxmqTopicList is a list of topics.
// +kubebuilder:object:root=true
type FluxmqTopicList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []FluxmqTopic `json:"items"`
}

// DeletionPolicy says what happens to a topic when its resource is deleted (O7).
// +kubebuilder:validation:Enum=Retain;Delete
type DeletionPolicy string

// The deletion policies.
const (
	DeletionPolicyRetain DeletionPolicy = "Retain"
	DeletionPolicyDelete DeletionPolicy = "Delete"
)

// FluxmqTopicSpec is the topic that the user wants.
// +kubebuilder:validation:XValidation:rule="self.?topicName == oldSelf.?topicName",fieldPath=".topicName",message="topicName cannot change, because a topic cannot be renamed."
// +kubebuilder:validation:XValidation:rule="self.?partitions.orValue(0) >= oldSelf.?partitions.orValue(0)",fieldPath=".partitions",message="partitions cannot be lowered or removed, because a topic cannot lose partitions."
type FluxmqTopicSpec struct {
	// The name of the FluxmqCluster. It cannot change.
	// +kubebuilder:validation:MaxLength=32
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z]([a-z0-9-]*[a-z0-9])?$')",message="cluster must be the name of a FluxmqCluster in this namespace."
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="cluster cannot change. Create another resource."
	Cluster string `json:"cluster"`

	// The name of the topic, if it differs from the resource's. It cannot change.
	// +kubebuilder:validation:MaxLength=249
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z0-9._-]+$') && self != '.' && self != '..'",message="topicName must consist of letters, digits, dots, underscores and dashes."
	// +kubebuilder:validation:XValidation:rule="!self.startsWith('__')",message="topicName cannot start with two underscores, which mark internal topics."
	TopicName string `json:"topicName,omitempty"`

	// The number of partitions. It can only grow. The default is the cluster's `num.partitions`.
	// +kubebuilder:validation:Minimum=1
	Partitions int32 `json:"partitions,omitempty"`

	// The number of replicas. The default is the cluster's `default.replication.factor`.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=32767
	ReplicationFactor int32 `json:"replicationFactor,omitempty"`

	// The topic's keys, with quoted values. The operator removes only keys that it has set.
	Config Config `json:"config,omitempty"`

	// The keys of `config` that may change even if that can delete records, as a shorter retention does.
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=249
	// +listType=set
	AllowDataLoss []string `json:"allowDataLoss,omitempty"`

	// With Delete, deleting the resource deletes the topic and its records.
	// +kubebuilder:default=Retain
	DeletionPolicy DeletionPolicy `json:"deletionPolicy,omitempty"`
}

// FluxmqTopicStatus is what the operator has observed and set.
type FluxmqTopicStatus struct {
	// The generation of the resource that this status describes.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// The condition Ready.
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// The id of the topic. The operator changes and deletes no topic with another id.
	TopicID string `json:"topicId,omitempty"`

	// The number of partitions that the topic has.
	Partitions int32 `json:"partitions,omitempty"`

	// The number of replicas that the topic has.
	ReplicationFactor int32 `json:"replicationFactor,omitempty"`

	// The keys that the operator has set.
	ManagedKeys []string `json:"managedKeys,omitempty"`
}
