package v1alpha1

import (
	"cmp"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// DeletionPolicy says what happens to a topic when its resource is deleted.
// +kubebuilder:validation:Enum=Retain;Delete
type DeletionPolicy string

// The deletion policies.
const (
	DeletionPolicyRetain DeletionPolicy = "Retain"
	DeletionPolicyDelete DeletionPolicy = "Delete"
)

// TopicOrigin says how a resource has come by its topic.
// +kubebuilder:validation:Enum=Created;Found
type TopicOrigin string

// The origins of a topic.
const (
	TopicCreated TopicOrigin = "Created"
	TopicFound   TopicOrigin = "Found"
)

// FluxmqTopicSpec is the wanted state of a topic.
// +kubebuilder:validation:XValidation:rule="has(self.topicName) == has(oldSelf.topicName)",message="topicName cannot be added or removed, because a topic cannot be renamed"
type FluxmqTopicSpec struct {
	// The name of a FluxmqCluster in the same namespace. It cannot be changed.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=32
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="cluster cannot be changed"
	Cluster string `json:"cluster"`

	// The topic's name, if it differs from the resource's. It cannot be changed.
	// +kubebuilder:validation:MaxLength=249
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z0-9._-]+$') && self != '.' && self != '..'",message="topicName may have only letters, digits, dots, underscores and hyphens, and must not be . or .."
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="topicName cannot be changed, because a topic cannot be renamed"
	// +kubebuilder:validation:XValidation:rule="!self.startsWith('__')",message="topicName cannot start with two underscores, which mark internal topics"
	TopicName string `json:"topicName,omitempty"`

	// The number of partitions. A topic can only gain partitions. Without this field, a new topic gets the cluster's
	// default.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000000
	Partitions int32 `json:"partitions,omitempty"`

	// The number of replicas of a new topic. For an existing topic, the operator only reports a difference. Without
	// this field, a new topic gets the cluster's default.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=32767
	ReplicationFactor int32 `json:"replicationFactor,omitempty"`

	// The topic's keys, with quoted values. The operator leaves alone the keys that were never listed here.
	// +kubebuilder:validation:XValidation:rule="!('leader.replication.throttled.replicas' in self) && !('follower.replication.throttled.replicas' in self)",message="config must not set the throttled replicas, because a move of replicas sets and removes them"
	Config Config `json:"config,omitempty"`

	// The keys of `config` that may be changed or removed although that can delete records.
	// +listType=set
	// +kubebuilder:validation:MaxItems=100
	AllowDataLoss []string `json:"allowDataLoss,omitempty"`

	// If this is true, `deletionPolicy` also applies to a topic that the resource did not create.
	Adopt bool `json:"adopt,omitempty"`

	// If this is true, the operator waits for the topic and never creates it. Use it where a cluster link creates the
	// topic. It implies `adopt`.
	AdoptOnly bool `json:"adoptOnly,omitempty"`

	// With `Delete`, deleting the resource deletes the topic and all its records. If the resource did not create the
	// topic, that also needs `adopt`.
	// +kubebuilder:default=Retain
	DeletionPolicy DeletionPolicy `json:"deletionPolicy,omitempty"`
}

// FluxmqTopicStatus is what the operator has seen and set.
type FluxmqTopicStatus struct {
	// The generation that the conditions describe.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// The condition `Ready` is true if the topic matches the resource. Otherwise `Stalled` is true if
	// you must act, and `Reconciling` is true if waiting may help.
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// The id of the topic that the resource has created or adopted. No other topic is changed or deleted.
	TopicID string `json:"topicId,omitempty"`

	// Whether the resource has created the topic or found it. If an operator without this field has stored `topicId`,
	// the topic counts as created.
	Origin TopicOrigin `json:"origin,omitempty"`

	// The number of partitions that the topic has.
	Partitions int32 `json:"partitions,omitempty"`

	// The lowest number of replicas among the topic's partitions.
	ReplicationFactor int32 `json:"replicationFactor,omitempty"`

	// The keys that the operator removes from the topic when they leave `config`.
	ManagedKeys []string `json:"managedKeys,omitempty"`
}

// FluxmqTopic is a topic of a FluxmqCluster.
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:shortName=fmqt,categories=fluxmq
// +kubebuilder:printcolumn:name=Cluster,type=string,JSONPath=`.spec.cluster`
// +kubebuilder:printcolumn:name=Partitions,type=integer,JSONPath=`.status.partitions`
// +kubebuilder:printcolumn:name=Replicas,type=integer,JSONPath=`.status.replicationFactor`
// +kubebuilder:printcolumn:name=Ready,type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name=Reason,type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`
// +kubebuilder:printcolumn:name=Age,type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name=Message,type=string,priority=1,JSONPath=`.status.conditions[?(@.type=="Ready")].message`
// +kubebuilder:validation:XValidation:rule="has(self.spec.topicName) || size(self.metadata.name) <= 249",message="metadata.name must have at most 249 characters, because it is the topic's name"
// +kubebuilder:validation:XValidation:rule="!has(self.spec.partitions) || self.spec.partitions >= oldSelf.spec.?partitions.orValue(0) || self.spec.partitions >= oldSelf.?status.?partitions.orValue(0)",message="spec.partitions cannot be lowered below the number that the topic has"
type FluxmqTopic struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec FluxmqTopicSpec `json:"spec"`
	// +kubebuilder:default={observedGeneration:-1}
	Status FluxmqTopicStatus `json:"status,omitempty"`
}

// ClusterName returns the name of the topic's FluxmqCluster.
func (t *FluxmqTopic) ClusterName() string { return t.Spec.Cluster }

// KafkaName returns the name of the topic.
func (t *FluxmqTopic) KafkaName() string { return cmp.Or(t.Spec.TopicName, t.Name) }

// HasAdopted reports whether the resource manages its topic already.
func (t *FluxmqTopic) HasAdopted() bool { return t.Status.TopicID != "" }

// Report returns the fields of the status that say whether the resource is ready.
func (t *FluxmqTopic) Report() (conditions *[]metav1.Condition, observedGeneration *int64) {
	return &t.Status.Conditions, &t.Status.ObservedGeneration
}

// FluxmqTopicList is a list of topics.
// +kubebuilder:object:root=true
type FluxmqTopicList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []FluxmqTopic `json:"items"`
}
