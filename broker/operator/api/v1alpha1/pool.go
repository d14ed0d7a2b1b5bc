package v1alpha1

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Role is one of a node's `process.roles`.
// +kubebuilder:validation:Enum=broker;controller
type Role string

// The roles of a node.
const (
	RoleBroker     Role = "broker"
	RoleController Role = "controller"
)

// Pool is a group of equal nodes with consecutive ids.
type Pool struct {
	// The name of the pool, which is part of the names of its pods and claims.
	// +kubebuilder:validation:MaxLength=15
	Name string `json:"name"`

	// The id of the first node. Leave a gap after the previous pool, so that it can grow. It cannot change.
	// +optional
	// +kubebuilder:default=0
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=99000
	FirstID int32 `json:"firstId"`

	// The number of nodes. If you lower it, the nodes with the highest ids are emptied and then removed.
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=1000
	Replicas int32 `json:"replicas"`

	// How many of the first nodes vote in the metadata quorum. All pools together need 1, 3, 5 or 7. It cannot change.
	// +optional
	// +kubebuilder:default=0
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=7
	Voters int32 `json:"voters"`

	// The roles of the nodes. They cannot change.
	// +kubebuilder:default={broker,controller}
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=2
	// +listType=set
	Roles []Role `json:"roles,omitempty"`

	// The `topology.kubernetes.io/zone` in which the pods run. It is also their `broker.rack`. It cannot change.
	// +kubebuilder:default=""
	// +kubebuilder:validation:MaxLength=63
	Zone string `json:"zone,omitempty"`

	// The volume of each node.
	Storage Storage `json:"storage"`

	// The CPU and memory of each node. The page cache counts towards a memory limit.
	Resources corev1.ResourceRequirements `json:"resources,omitempty"`

	// Further settings of the pods. A change restarts them in turn.
	// +kubebuilder:default={}
	PodTemplate PodTemplate `json:"podTemplate,omitempty"`
}

// HasRole reports whether the nodes of the pool have the role.
func (p Pool) HasRole(role Role) bool { return slices.Contains(p.Roles, role) }

// Storage describes a node's volume claim.
type Storage struct {
	// The size, such as `100Gi`. It can grow if the storage class allows that, and it cannot shrink.
	Size resource.Quantity `json:"size"`

	// The storage class. If it is not set, Kubernetes takes its default class. It cannot change.
	// +kubebuilder:validation:MaxLength=253
	StorageClass string `json:"storageClass,omitempty"`
}

// MountsDirectory holds a directory for each of PodTemplate.SecretMounts.
const MountsDirectory = "/etc/fluxmq/mounts"

// PodTemplate has the settings of a pod that cannot harm its data.
type PodTemplate struct {
	// Further labels of the pods.
	// +kubebuilder:validation:MaxProperties=32
	Labels map[string]string `json:"labels,omitempty"`

	// Further annotations of the pods.
	// +kubebuilder:validation:MaxProperties=32
	Annotations map[string]string `json:"annotations,omitempty"`

	// Whether the pods of the cluster run on different machines.
	// +kubebuilder:validation:Enum=required;preferred;none
	// +kubebuilder:default=required
	AntiAffinity string `json:"antiAffinity,omitempty"`

	// The labels that a pod's machine must have.
	// +kubebuilder:validation:MaxProperties=32
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`

	// The taints that the pods tolerate.
	// +kubebuilder:validation:MaxItems=32
	Tolerations []corev1.Toleration `json:"tolerations,omitempty"`

	// How the pods are spread over the machines.
	// +kubebuilder:validation:MaxItems=8
	TopologySpreadConstraints []corev1.TopologySpreadConstraint `json:"topologySpreadConstraints,omitempty"`

	// The priority class of the pods.
	// +kubebuilder:validation:MaxLength=253
	PriorityClassName string `json:"priorityClassName,omitempty"`

	// The service account of the pods, for a cloud identity. Its API token is not mounted.
	// +kubebuilder:validation:MaxLength=253
	ServiceAccountName string `json:"serviceAccountName,omitempty"`

	// Replaces the pods' security context, which runs them as user and group 65532.
	SecurityContext *corev1.PodSecurityContext `json:"securityContext,omitempty"`

	// How long a node may take to stop before it is killed.
	// +kubebuilder:default=120
	// +kubebuilder:validation:Minimum=10
	TerminationGracePeriodSeconds int64 `json:"terminationGracePeriodSeconds,omitempty"`

	// Further environment variables, such as the credentials of tiered storage. They cannot set the broker's keys.
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=name
	Env []corev1.EnvVar `json:"env,omitempty"`

	// Names of Secrets. Each is mounted at `/etc/fluxmq/mounts/NAME`.
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=set
	SecretMounts []string `json:"secretMounts,omitempty"`
}
