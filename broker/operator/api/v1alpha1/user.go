package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// FluxmqUser is a SCRAM user of a cluster in the same namespace. The user has the resource's name.
// +kubebuilder:validation:XValidation:rule="!(self.metadata.name in ['admin', 'node'])",message="metadata.name cannot be admin or node, which are the cluster's super users."
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:shortName=fmqu,categories=fluxmq
// +kubebuilder:printcolumn:name=Cluster,type=string,JSONPath=`.spec.cluster`
// +kubebuilder:printcolumn:name=Secret,type=string,JSONPath=`.status.secret`
// +kubebuilder:printcolumn:name=Ready,type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name=Age,type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name=Message,type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].message`
type FluxmqUser struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   FluxmqUserSpec   `json:"spec"`
	Status FluxmqUserStatus `json:"status,omitempty"`
}

// FluxmqUserList is a list of users.
// +kubebuilder:object:root=true
type FluxmqUserList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []FluxmqUser `json:"items"`
}

// FluxmqUserSpec has the user's rights and quotas.
type FluxmqUserSpec struct {
	// The name of the FluxmqCluster. It cannot change.
	// +kubebuilder:validation:MaxLength=32
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z]([a-z0-9-]*[a-z0-9])?$')",message="cluster must be the name of a FluxmqCluster in this namespace."
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="cluster cannot change. Create another resource."
	Cluster string `json:"cluster"`

	// The user's ACLs. The operator removes only ACLs that it has set.
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:XValidation:rule="(self.resourceType == 'cluster') != has(self.name)",message="name is required, except with the resourceType cluster, which has none."
	ACLs []ACL `json:"acls,omitempty"`

	// The user's quotas on each broker.
	Quotas Quotas `json:"quotas,omitempty"`
}

// ACL allows or denies operations on a resource.
type ACL struct {
	// The type of the resource.
	// +kubebuilder:validation:Enum=topic;group;cluster;transactionalId
	ResourceType string `json:"resourceType"`

	// The name of the resource, or `*` for all.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=255
	Name string `json:"name,omitempty"`

	// Whether `name` is a whole name or a prefix.
	// +kubebuilder:validation:Enum=literal;prefix
	// +kubebuilder:default=literal
	PatternType string `json:"patternType,omitempty"`

	// The operations.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=11
	// +kubebuilder:validation:items:Enum=All;Read;Write;Create;Delete;Alter;Describe;ClusterAction;DescribeConfigs;AlterConfigs;IdempotentWrite
	// +listType=set
	Operations []string `json:"operations"`

	// The client's IP address, or `*` for all.
	// +kubebuilder:validation:MaxLength=49
	// +kubebuilder:default="*"
	Host string `json:"host,omitempty"`

	// Whether the operations are allowed or denied.
	// +kubebuilder:validation:Enum=allow;deny
	// +kubebuilder:default=allow
	Type string `json:"type,omitempty"`
}

// Quotas limit a user. Zero stands for a quota that is not set.
type Quotas struct {
	// The bytes of Produce requests per second.
	// +kubebuilder:validation:Minimum=1
	ProducerByteRate int64 `json:"producerByteRate,omitempty"`

	// The bytes of fetched records per second.
	// +kubebuilder:validation:Minimum=1
	ConsumerByteRate int64 `json:"consumerByteRate,omitempty"`

	// The time in which threads handle the user's requests. 100 is one thread.
	// +kubebuilder:validation:Minimum=1
	RequestPercentage int64 `json:"requestPercentage,omitempty"`

	// The partitions that are created or deleted per second.
	// +kubebuilder:validation:Minimum=1
	ControllerMutationRate int64 `json:"controllerMutationRate,omitempty"`
}

// FluxmqUserStatus is what the operator has observed and set.
type FluxmqUserStatus struct {
	// The generation of the resource that this status describes.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// The condition Ready.
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// The Secret with the password and a client's properties.
	Secret string `json:"secret,omitempty"`

	// The ACLs that the operator has set.
	ManagedACLs []ACL `json:"managedAcls,omitempty"`

	// The quotas that the operator has set.
	ManagedQuotas []string `json:"managedQuotas,omitempty"`
}
