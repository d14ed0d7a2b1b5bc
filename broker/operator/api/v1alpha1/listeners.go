package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TLS configures encryption.
type TLS struct {
	// Whether TLS is on. It cannot change.
	// +kubebuilder:default=true
	Enabled *bool `json:"enabled,omitempty"`

	// A Secret with `tls.crt`, `tls.key` and `ca.crt`. If it is not set, the operator generates an authority, and issues
	// and renews the certificate. It cannot change.
	// +kubebuilder:validation:MaxLength=253
	ExistingSecret string `json:"existingSecret,omitempty"`

	// How long a certificate that the operator issues is valid, such as `2160h`. The minimum is one minute.
	// +kubebuilder:default="8760h"
	CertificateLifetime metav1.Duration `json:"certificateLifetime,omitempty,omitzero"`
}

// On reports whether TLS is on.
func (t TLS) On() bool { return t.Enabled == nil || *t.Enabled }

// SASL configures authentication and authorization.
type SASL struct {
	// Whether SASL is on. It cannot change.
	// +kubebuilder:default=true
	Enabled *bool `json:"enabled,omitempty"`

	// Further super users, such as `User:alice`.
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=256
	// +listType=set
	SuperUsers []string `json:"superUsers,omitempty"`
}

// On reports whether SASL is on.
func (s SASL) On() bool { return s.Enabled == nil || *s.Enabled }

// External configures the listener for clients outside Kubernetes.
type External struct {
	// Whether the listener exists.
	// +kubebuilder:default=false
	Enabled bool `json:"enabled,omitempty"`

	// The type of the Services.
	// +kubebuilder:validation:Enum=LoadBalancer;NodePort
	// +kubebuilder:default=LoadBalancer
	Type corev1.ServiceType `json:"type,omitempty"`

	// The host that a broker advertises, in which `{id}` stands for its id, as in `kafka-{id}.example.com`. With NodePort,
	// the default is the IP address of the pod's machine.
	// +kubebuilder:validation:MaxLength=240
	Host string `json:"host,omitempty"`

	// The name of the bootstrap Service in your DNS. The generated certificate includes it.
	// +kubebuilder:validation:MaxLength=253
	BootstrapHost string `json:"bootstrapHost,omitempty"`

	// The port of the load balancers.
	// +kubebuilder:default=9094
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port,omitempty"`

	// The bootstrap port with NodePort. Node N gets this port plus 1 plus N.
	// +kubebuilder:default=30090
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	NodePort int32 `json:"nodePort,omitempty"`

	// Annotations of each Service. In a value, `{id}` stands for the node's id, or for `bootstrap`.
	// +kubebuilder:validation:MaxProperties=32
	Annotations map[string]string `json:"annotations,omitempty"`

	// The networks that the load balancers accept.
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=49
	SourceRanges []string `json:"sourceRanges,omitempty"`

	// With Local, host ACLs, address quotas and the audit log see the client's address instead of a machine's. A node port
	// then works only on the machine of its pod.
	// +kubebuilder:validation:Enum=Cluster;Local
	// +kubebuilder:default=Cluster
	ExternalTrafficPolicy corev1.ServiceExternalTrafficPolicy `json:"externalTrafficPolicy,omitempty"`

	// Permits the listener although SASL is off. Anyone who reaches the port can then read and delete all topics.
	AllowWithoutSASL bool `json:"allowWithoutSasl,omitempty"`
}
