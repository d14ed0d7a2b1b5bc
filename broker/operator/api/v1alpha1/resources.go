package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Resources has the shape of a container's resources.
// ---
// The schema of Kubernetes' own type admits quantities that its decoder refuses, such as 1e1.5. One such resource
// would keep the operator from listing any cluster.
type Resources struct {
	// What the scheduler reserves.
	Requests Amounts `json:"requests,omitempty"`

	// The most that a node may use.
	Limits Amounts `json:"limits,omitempty"`
}

// Amounts are requests or limits.
type Amounts struct {
	// Cores, such as `2` or `500m`.
	// +kubebuilder:validation:Schemaless
	// +kubebuilder:validation:XIntOrString
	// +kubebuilder:validation:Pattern=`^[0-9]{1,6}([.][0-9]{1,3})?m?$`
	// +kubebuilder:validation:XValidation:rule=`type(self) == string || self >= 0`,message="cpu cannot be negative."
	CPU *resource.Quantity `json:"cpu,omitempty"`

	// Memory, such as `4Gi`.
	// +kubebuilder:validation:Schemaless
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=16
	// +kubebuilder:validation:XValidation:rule=`self.matches('^[0-9]{1,6}([.][0-9]{1,3})?[MGT]i?$')`,message="memory must be a number with the unit Mi, Gi, Ti, M, G or T, such as 4Gi."
	Memory *resource.Quantity `json:"memory,omitempty"`
}

// Requirements returns the resources for a container.
func (r Resources) Requirements() corev1.ResourceRequirements {
	return corev1.ResourceRequirements{Requests: r.Requests.list(), Limits: r.Limits.list()}
}

func (a Amounts) list() corev1.ResourceList {
	if a == (Amounts{}) {
		return nil
	}
	list := corev1.ResourceList{}
	if a.CPU != nil {
		list[corev1.ResourceCPU] = *a.CPU
	}
	if a.Memory != nil {
		list[corev1.ResourceMemory] = *a.Memory
	}
	return list
}
