package render

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/api/v1alpha1"
)

// restartInputs has the fields of a resource that are in a pod's template, except those of CheckFixed.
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
	Recovering  bool `json:",omitempty"`
}

type externalInputs struct {
	Type corev1.ServiceType
	Host string
	Port int32
}

// Revision changes when the pool needs a new template. It hashes what the user wrote and not what is rendered, so
// neither scaling nor a new version of the operator restarts a pod.
func (r *Renderer) Revision(pool v1alpha1.Pool) string { return r.revisionWith(pool, r.spec.Config) }

// DiffersOnlyIn says whether a pod with the revision and the file lacks nothing but changes of the given keys.
func (r *Renderer) DiffersOnlyIn(keys []string, pool v1alpha1.Pool, revision string, file map[string]string) bool {
	config := v1alpha1.Config{}
	maps.Copy(config, r.spec.Config)
	for _, key := range keys {
		delete(config, key)
		if value, isSet := file[key]; isSet {
			config[key] = v1alpha1.ConfigValue(value)
		}
	}
	return r.revisionWith(pool, config) == revision
}

// FileOf returns the keys in a ConfigMap of Renderer.ConfigMap. Their escapes are JSON's, but for a leading space.
func FileOf(configMap *corev1.ConfigMap) map[string]string {
	file := map[string]string{}
	for line := range strings.Lines(configMap.Data[KeyServerProperties]) {
		key, text, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "=")
		if strings.HasPrefix(text, `\ `) {
			text = text[1:]
		}
		var value string
		if json.Unmarshal([]byte(`"`+strings.ReplaceAll(text, `"`, `\"`)+`"`), &value) == nil {
			file[key] = value
		}
	}
	return file
}

func (r *Renderer) revisionWith(pool v1alpha1.Pool, config v1alpha1.Config) string {
	inputs := restartInputs{
		Zone:        pool.Zone,
		Roles:       slices.Sorted(slices.Values(pool.Roles)),
		Image:       r.spec.Image,
		PullPolicy:  r.spec.ImagePullPolicy,
		PullSecrets: r.spec.ImagePullSecrets,
		Config:      config,
		SuperUsers:  slices.Sorted(slices.Values(r.spec.SASL.SuperUsers)),
		RestartedAt: r.spec.RestartedAt,
		Registry:    r.hasRegistry(pool),
		Resources:   pool.Resources.Requirements(),
		TLSSecret:   r.spec.TLS.ExistingSecret,
		PodTemplate: pool.PodTemplate,
		Recovering:  r.hasRecoveryLogin(pool),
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
