package v1alpha1

import (
	"cmp"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ACLOperation is an operation of Kafka's authorizer.
// +kubebuilder:validation:Enum=All;Read;Write;Create;Delete;Alter;Describe;ClusterAction;DescribeConfigs;AlterConfigs;IdempotentWrite
type ACLOperation string

// ACLRule allows or denies operations on the resources that match a name.
// +kubebuilder:validation:XValidation:rule="has(self.name) != (self.resource == 'Cluster')",message="name must be left out for the resource Cluster, and is required for the others"
// +kubebuilder:validation:XValidation:rule="self.patternType == 'Literal' || (has(self.name) && !self.name.endsWith('*'))",message="patternType Prefixed needs a name that does not end in *"
// +kubebuilder:validation:XValidation:rule="self.resource != 'Topic' || !has(self.name) || self.name.matches('^([*]|[A-Za-z0-9._-]+)$')",message="name must be a topic's name or *; for a prefix, use patternType Prefixed"
type ACLRule struct {
	// The type of the resource.
	// +kubebuilder:validation:Enum=Topic;Group;TransactionalId;Cluster
	Resource string `json:"resource"`

	// A name, a prefix, or `*` for every name. The resource `Cluster` has none.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=255
	// +kubebuilder:validation:Pattern=`^[^\x00]*$`
	Name string `json:"name,omitempty"`

	// Whether `name` is a whole name or a prefix.
	// +kubebuilder:default=Literal
	// +kubebuilder:validation:Enum=Literal;Prefixed
	PatternType string `json:"patternType,omitempty"`

	// The operations. Each becomes one ACL.
	// +listType=set
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=11
	Operations []ACLOperation `json:"operations"`

	// Whether the operations are allowed or denied. A denial wins.
	// +kubebuilder:default=Allow
	// +kubebuilder:validation:Enum=Allow;Deny
	Permission string `json:"permission,omitempty"`

	// The client's IP address, a block such as `10.0.0.0/8`, or `*`.
	// +kubebuilder:default="*"
	// +kubebuilder:validation:MaxLength=49
	// +kubebuilder:validation:XValidation:rule="self == '*' || isIP(self) || isCIDR(self)",message="host must be *, an IP address or a block of addresses, because a host name never matches"
	Host string `json:"host,omitempty"`
}

// Quotas limit a user on each broker.
type Quotas struct {
	// The bytes of Produce requests per second.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000000000000
	ProducerByteRate int64 `json:"producerByteRate,omitempty"`

	// The bytes of fetched records per second.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000000000000
	ConsumerByteRate int64 `json:"consumerByteRate,omitempty"`

	// The time in which threads handle the user's requests. 100 is one thread.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000000000000
	RequestPercentage int64 `json:"requestPercentage,omitempty"`

	// The partitions that are created or deleted per second.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000000000000
	ControllerMutationRate int64 `json:"controllerMutationRate,omitempty"`
}

// FluxmqUserSpec is the wanted state of a SCRAM user.
// +kubebuilder:validation:XValidation:rule="has(self.username) == has(oldSelf.username)",message="username cannot be added or removed"
type FluxmqUserSpec struct {
	// The name of a FluxmqCluster in the same namespace. It cannot be changed.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=32
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="cluster cannot be changed"
	Cluster string `json:"cluster"`

	// The user's name, if it differs from the resource's. It cannot be changed.
	// +kubebuilder:validation:MaxLength=255
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z0-9._@-]+$')",message="username may have only letters, digits, dots, underscores, hyphens and @"
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="username cannot be changed"
	Username string `json:"username,omitempty"`

	// The user's rights. The operator leaves alone the ACLs that were never listed here.
	// +kubebuilder:validation:MaxItems=500
	ACLs []ACLRule `json:"acls,omitempty"`

	// The user's quotas, which each broker enforces by itself.
	Quotas Quotas `json:"quotas,omitempty,omitzero"`
}

// FluxmqUserStatus is what the operator has set.
type FluxmqUserStatus struct {
	// The generation that the conditions describe.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// The condition `Ready` is true if the user has its ACLs and quotas, and the password in its Secret.
	// Otherwise `Stalled` is true if you must act, and `Reconciling` is true if waiting may help.
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// The name of the Secret for clients. If this is set, the operator manages the user's password.
	Secret string `json:"secret,omitempty"`

	// The ACLs that the operator deletes when they leave `acls`.
	// +kubebuilder:validation:MaxItems=2000
	ManagedACLs []ACLRule `json:"managedAcls,omitempty"`

	// The quotas that the operator deletes when they leave `quotas`.
	ManagedQuotas []string `json:"managedQuotas,omitempty"`
}

// FluxmqUser is a SCRAM user of a FluxmqCluster, with its ACLs, its quotas and a Secret for clients.
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:shortName=fmqu,categories=fluxmq
// +kubebuilder:printcolumn:name=Cluster,type=string,JSONPath=`.spec.cluster`
// +kubebuilder:printcolumn:name=Secret,type=string,JSONPath=`.status.secret`
// +kubebuilder:printcolumn:name=Ready,type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name=Reason,type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`
// +kubebuilder:printcolumn:name=Age,type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name=Message,type=string,priority=1,JSONPath=`.status.conditions[?(@.type=="Ready")].message`
// +kubebuilder:validation:XValidation:rule="size(self.metadata.name) <= 248",message="metadata.name must have at most 248 characters, because the Secret's name adds -user"
type FluxmqUser struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec FluxmqUserSpec `json:"spec"`
	// +kubebuilder:default={observedGeneration:-1}
	Status FluxmqUserStatus `json:"status,omitempty"`
}

// ClusterName returns the name of the user's FluxmqCluster.
func (u *FluxmqUser) ClusterName() string { return u.Spec.Cluster }

// KafkaName returns the name with which the user logs in.
func (u *FluxmqUser) KafkaName() string { return cmp.Or(u.Spec.Username, u.Name) }

// HasAdopted reports whether the resource manages its user already.
func (u *FluxmqUser) HasAdopted() bool { return u.Status.Secret != "" }

// Report returns the fields of the status that say whether the resource is ready.
func (u *FluxmqUser) Report() (conditions *[]metav1.Condition, observedGeneration *int64) {
	return &u.Status.Conditions, &u.Status.ObservedGeneration
}

// FluxmqUserList is a list of users.
// +kubebuilder:object:root=true
type FluxmqUserList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []FluxmqUser `json:"items"`
}
