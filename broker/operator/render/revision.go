package render

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/api/v1alpha1"
)

// restartInputs has the fields of a resource that reach a node only with a new pod, except those of CheckFixed.
// A zone and the roles can change if a pool is removed and added again.
//
// Running pods carry its hash. So never rename or reorder a field here or in PodTemplate, and let the JSON omit a new
// field unless the user sets it.
type restartInputs struct {
	Zone        string
	Roles       []v1alpha1.Role
	Image       string
	PullPolicy  corev1.PullPolicy
	PullSecrets []corev1.LocalObjectReference `json:",omitempty"`
	Config      v1alpha1.Config               `json:",omitempty"`
	SuperUsers  []string                      `json:",omitempty"`
	TLSSecret   string                        `json:",omitempty"`
	RestartedAt string                        `json:",omitempty"`
	Registry    bool                          `json:",omitempty"`
	External    *externalInputs               `json:",omitempty"`
	Resources   corev1.ResourceRequirements
	PodTemplate v1alpha1.PodTemplate
}

type externalInputs struct {
	Type corev1.ServiceType
	Host string
	Port int32
}

// Revision changes when the pool's pods must restart. It hashes what the user wrote and not what is rendered, so
// neither scaling nor a new version of the operator restarts a pod.
func (r *Renderer) Revision(pool v1alpha1.Pool) string {
	inputs := restartInputs{
		Zone:        pool.Zone,
		Roles:       slices.Sorted(slices.Values(pool.Roles)),
		Image:       r.spec.Image,
		PullPolicy:  r.spec.ImagePullPolicy,
		PullSecrets: r.spec.ImagePullSecrets,
		Config:      r.spec.Config,
		SuperUsers:  slices.Sorted(slices.Values(r.spec.SASL.SuperUsers)),
		RestartedAt: r.spec.RestartedAt,
		Registry:    r.hasRegistry(pool),
		Resources:   pool.Resources.Requirements(),
		TLSSecret:   r.spec.TLS.ExistingSecret,
		PodTemplate: pool.PodTemplate,
	}
	if external := r.spec.External; r.hasExternal(pool) {
		inputs.External = &externalInputs{external.Type, external.Host, external.Port}
		if r.usesNodePorts() {
			inputs.External.Port = external.NodePort
		}
	}
	return hash(inputs)
}

func hash(value any) string {
	encoded, err := json.Marshal(value)
	if err != nil {
		panic(err) // Only a type without a JSON form can fail, and no input can.
	}
	sum := sha256.Sum256(encoded)
	return hex.EncodeToString(sum[:6])
}
