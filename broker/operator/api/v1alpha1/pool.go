package v1alpha1

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Role is one of a node's `process.roles`.
// +kubebuilder:validation:Enum=broker;controller
// +kubebuilder:validation:MaxLength=10
type Role string

// The roles of a node.
const (
	RoleBroker     Role = "broker"
	RoleController Role = "controller"
)

// Pool is a group of equal nodes with consecutive ids.
// +kubebuilder:validation:XValidation:rule=`self.replicas >= self.voters`,fieldPath=".replicas",message="replicas cannot be less than voters, because a voter cannot be removed."
// +kubebuilder:validation:XValidation:rule=`self.voters == 0 || 'controller' in self.roles`,fieldPath=".roles",message="A pool with voters needs controller among its roles."
// +kubebuilder:validation:XValidation:rule=`'broker' in self.roles || self.replicas == self.voters`,fieldPath=".replicas",message="In a pool of dedicated controllers, replicas must equal voters."
type Pool struct {
	// The name of the pool, which is part of the names of its pods and claims. It has no dash, so that these differ
	// from those of other clusters.
	// +kubebuilder:validation:MaxLength=15
	// +kubebuilder:validation:XValidation:rule=`self.matches('^[a-z][a-z0-9]*$')`,message="A pool's name must start with a letter and have only lower-case letters and digits."
	Name string `json:"name"`

	// The id of the first node. Leave a gap after the previous pool, so that it can grow. It cannot change.
	// +optional
	// +kubebuilder:default=0
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=99000
	// +kubebuilder:validation:XValidation:rule=`self == oldSelf`,message="firstId cannot change, because each volume belongs to a node id."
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
	// +kubebuilder:validation:XValidation:rule=`self == oldSelf`,message="voters cannot change, because the quorum is fixed when the cluster forms."
	Voters int32 `json:"voters"`

	// The roles of the nodes. They cannot change.
	// +kubebuilder:default={broker,controller}
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=2
	// +listType=set
	// +kubebuilder:validation:XValidation:rule=`sets.equivalent(self, oldSelf)`,message="roles cannot change. Add another pool, and then remove this one."
	Roles []Role `json:"roles,omitempty"`

	// The `topology.kubernetes.io/zone` in which the pods run. It is also their `broker.rack`. It cannot change.
	// +kubebuilder:default=""
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule=`!format.labelValue().validate(self).hasValue()`,message="zone must be a value of the label topology.kubernetes.io/zone."
	// +kubebuilder:validation:XValidation:rule=`self == oldSelf`,message="zone cannot change, because volumes stay in their zone. Add another pool, and then remove this one."
	Zone string `json:"zone,omitempty"`

	// The volume of each node.
	Storage Storage `json:"storage"`

	// The CPU and memory of each node. The page cache counts towards a memory limit.
	Resources Resources `json:"resources,omitempty"`

	// Further settings of the pods. A change restarts them in turn.
	// +kubebuilder:default={}
	PodTemplate PodTemplate `json:"podTemplate,omitempty"`
}

// HasRole reports whether the nodes of the pool have the role.
func (p Pool) HasRole(role Role) bool { return slices.Contains(p.Roles, role) }

// Storage describes a node's volume claim.
// +kubebuilder:validation:XValidation:rule=`has(self.storageClass) == has(oldSelf.storageClass) && (!has(self.storageClass) || self.storageClass == oldSelf.storageClass)`,fieldPath=".storageClass",message="storageClass cannot change. Add another pool, and then remove this one."
type Storage struct {
	// The size, such as `100Gi`. It can grow if the storage class allows that, and it cannot shrink.
	// +kubebuilder:validation:Schemaless
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=16
	// +kubebuilder:validation:XValidation:rule=`self.matches('^[1-9][0-9]{0,5}([.][0-9]{1,3})?[MGT]i?$')`,message="size must be a number with the unit Mi, Gi, Ti, M, G or T, such as 100Gi."
	// +kubebuilder:validation:XValidation:rule=`!self.matches('^[1-9][0-9]{0,5}([.][0-9]{1,3})?[MGT]i?$') || !quantity(self).isLessThan(quantity(oldSelf))`,message="size cannot be lowered, because a volume cannot shrink."
	Size resource.Quantity `json:"size"`

	// The storage class. If it is not set, Kubernetes takes its default class. It cannot change.
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:XValidation:rule=`!format.dns1123Subdomain().validate(self).hasValue()`,message="storageClass must be the name of a storage class."
	StorageClass string `json:"storageClass,omitempty"`
}

// MountsDirectory holds a directory for each of PodTemplate.SecretMounts.
const MountsDirectory = "/etc/fluxmq/mounts"

// PodTemplate has the settings of a pod that cannot harm its data.
type PodTemplate struct {
	// Further labels of the pods.
	// +kubebuilder:validation:MaxProperties=32
	// +kubebuilder:validation:XValidation:rule=`self.all(k, !format.qualifiedName().validate(k).hasValue())`,message="labels has a key that is not a valid name in Kubernetes."
	// +kubebuilder:validation:XValidation:rule=`!self.exists(k, k.matches('^(fluxmq.io/|(apps|batch|statefulset).kubernetes.io/|app.kubernetes.io/(name|instance|component|managed-by)$|controller-revision-hash$)'))`,messageExpression=`'labels cannot set %s, because the operator or Kubernetes sets it.'.format([self.filter(k, k.matches('^(fluxmq.io/|(apps|batch|statefulset).kubernetes.io/|app.kubernetes.io/(name|instance|component|managed-by)$|controller-revision-hash$)'))[0]])`
	Labels map[string]string `json:"labels,omitempty"`

	// Further annotations of the pods.
	// +kubebuilder:validation:MaxProperties=32
	// +kubebuilder:validation:XValidation:rule=`self.all(k, !format.qualifiedName().validate(k).hasValue())`,message="annotations has a key that is not a valid name in Kubernetes."
	// +kubebuilder:validation:XValidation:rule=`!self.exists(k, k.startsWith('fluxmq.io/'))`,message="annotations cannot have the prefix fluxmq.io/, which the operator uses."
	Annotations map[string]string `json:"annotations,omitempty"`

	// Whether the pods of the cluster run on different machines.
	// +kubebuilder:validation:Enum=required;preferred;none
	// +kubebuilder:default=required
	AntiAffinity string `json:"antiAffinity,omitempty"`

	// The labels that a pod's machine must have.
	// +kubebuilder:validation:MaxProperties=32
	// +kubebuilder:validation:XValidation:rule=`self.all(k, !format.qualifiedName().validate(k).hasValue())`,message="nodeSelector has a key that is not a valid name in Kubernetes."
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`

	// The taints that the pods tolerate.
	// +kubebuilder:validation:MaxItems=32
	Tolerations []corev1.Toleration `json:"tolerations,omitempty"`

	// How the pods are spread over the machines.
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:XValidation:rule=`[self.maxSkew, self.?minDomains.orValue(1)].all(n, n >= 1 && n <= 100000)`,message="maxSkew and minDomains must be from 1 to 100000."
	TopologySpreadConstraints []corev1.TopologySpreadConstraint `json:"topologySpreadConstraints,omitempty"`

	// The priority class of the pods.
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:XValidation:rule=`!format.dns1123Subdomain().validate(self).hasValue()`,message="priorityClassName must be the name of a priority class."
	PriorityClassName string `json:"priorityClassName,omitempty"`

	// The service account of the pods. Its API token is not mounted.
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:XValidation:rule=`!format.dns1123Subdomain().validate(self).hasValue()`,message="serviceAccountName must be the name of a service account."
	ServiceAccountName string `json:"serviceAccountName,omitempty"`

	// Replaces the pods' security context, which runs them as user and group 65532.
	SecurityContext *corev1.PodSecurityContext `json:"securityContext,omitempty"`

	// How long a node may take to stop before it is killed.
	// +kubebuilder:default=120
	// +kubebuilder:validation:Minimum=10
	TerminationGracePeriodSeconds int64 `json:"terminationGracePeriodSeconds,omitempty"`

	// Names of Secrets. Each is mounted at `/etc/fluxmq/mounts/NAME`.
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=set
	// +kubebuilder:validation:items:XValidation:rule=`!format.dns1123Subdomain().validate(self).hasValue()`,message="Each of secretMounts must be the name of a Secret."
	SecretMounts []string `json:"secretMounts,omitempty"`
}
