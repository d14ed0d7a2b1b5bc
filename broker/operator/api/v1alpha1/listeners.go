package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TLS configures encryption.
// +kubebuilder:validation:XValidation:rule=`self.enabled || !has(self.existingSecret)`,fieldPath=".existingSecret",message="tls.existingSecret is set, but TLS is off."
// +kubebuilder:validation:XValidation:rule=`has(self.existingSecret) == has(oldSelf.existingSecret)`,fieldPath=".existingSecret",message="tls.existingSecret cannot be added or removed, because the authority cannot change."
type TLS struct {
	// Whether TLS is on. It cannot change.
	// +kubebuilder:default=true
	// +kubebuilder:validation:XValidation:rule=`self == oldSelf`,message="tls.enabled cannot change, because the updated pods could not join the others."
	Enabled *bool `json:"enabled,omitempty"`

	// A Secret with `tls.crt`, `tls.key` and `ca.crt`. If it is not set, the operator generates an authority, and issues
	// and renews the certificate. It cannot be added or removed later.
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:XValidation:rule=`!format.dns1123Subdomain().validate(self).hasValue()`,message="existingSecret must be the name of a Secret."
	ExistingSecret string `json:"existingSecret,omitempty"`

	// How long a certificate that the operator issues is valid, such as `2160h`. The minimum is one minute.
	// +kubebuilder:default="8760h"
	// +kubebuilder:validation:Schemaless
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=24
	// +kubebuilder:validation:XValidation:rule=`self.matches('^([0-9]{1,5}[hms]){1,3}$') && duration(self) >= duration('1m') && duration(self) <= duration('87600h')`,message="certificateLifetime must be a duration from 1m to 87600h."
	CertificateLifetime metav1.Duration `json:"certificateLifetime,omitempty,omitzero"`
}

// On reports whether TLS is on.
func (t TLS) On() bool { return t.Enabled == nil || *t.Enabled }

// SASL configures authentication and authorization.
// +kubebuilder:validation:XValidation:rule=`self.enabled || !has(self.superUsers) || size(self.superUsers) == 0`,fieldPath=".superUsers",message="sasl.superUsers is set, but SASL is off."
type SASL struct {
	// Whether SASL is on. It cannot change.
	// +kubebuilder:default=true
	// +kubebuilder:validation:XValidation:rule=`self == oldSelf`,message="sasl.enabled cannot change, because the updated pods could not join the others."
	Enabled *bool `json:"enabled,omitempty"`

	// Further super users, such as `User:alice`.
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=256
	// +listType=set
	// +kubebuilder:validation:items:XValidation:rule=`self.matches('^User:[^;[:cntrl:]]+$') && !self.contains('${')`,message="Each of superUsers must be one principal, such as User:alice."
	SuperUsers []string `json:"superUsers,omitempty"`
}

// On reports whether SASL is on.
func (s SASL) On() bool { return s.Enabled == nil || *s.Enabled }

// External configures the listener for clients outside Kubernetes.
// +kubebuilder:validation:XValidation:rule=`!self.enabled || self.type != 'LoadBalancer' || has(self.host) && self.host.contains('{id}')`,fieldPath=".host",message="Each broker has its own load balancer, so external.host must contain {id}, as in kafka-{id}.example.com."
// +kubebuilder:validation:XValidation:rule=`self.type != 'NodePort' || !has(self.sourceRanges) || size(self.sourceRanges) == 0`,fieldPath=".sourceRanges",message="external.sourceRanges has no effect with NodePort. Remove it, or set the type LoadBalancer."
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
	// +kubebuilder:validation:XValidation:rule=`!format.dns1123Subdomain().validate(self.replace('{id}', '0')).hasValue()`,message="host must be a DNS name or an IPv4 address, without a port."
	Host string `json:"host,omitempty"`

	// The name of the bootstrap Service in your DNS. The generated certificate includes it.
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:XValidation:rule=`!format.dns1123Subdomain().validate(self).hasValue()`,message="bootstrapHost must be a DNS name or an IPv4 address, without a port."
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
	// +kubebuilder:validation:XValidation:rule=`self.all(k, !format.qualifiedName().validate(k).hasValue())`,message="annotations has a key that is not a valid name in Kubernetes."
	Annotations map[string]string `json:"annotations,omitempty"`

	// The networks that the load balancers accept.
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=49
	// +kubebuilder:validation:items:XValidation:rule=`isCIDR(self)`,message="Each of sourceRanges must be a network, such as 192.0.2.0/24."
	SourceRanges []string `json:"sourceRanges,omitempty"`

	// With Local, host ACLs, address quotas and the audit log see the client's address instead of a machine's. A node port
	// then works only on the machine of its pod.
	// +kubebuilder:validation:Enum=Cluster;Local
	// +kubebuilder:default=Cluster
	ExternalTrafficPolicy corev1.ServiceExternalTrafficPolicy `json:"externalTrafficPolicy,omitempty"`

	// Permits the listener although SASL is off. Anyone who reaches the port can then read and delete all topics.
	AllowWithoutSASL bool `json:"allowWithoutSasl,omitempty"`
}

// NetworkPolicy configures the cluster's NetworkPolicy.
type NetworkPolicy struct {
	// Whether the operator creates a NetworkPolicy. It admits the nodes, the Jobs, the operator, the peers below, and
	// anyone to the external listener. It does not restrict outgoing connections.
	Enabled bool `json:"enabled,omitempty"`

	// The `from` entries for port 9092 and the schema registry. The default is the pods of the namespace.
	// +kubebuilder:validation:MaxItems=64
	Clients []networkingv1.NetworkPolicyPeer `json:"clients,omitempty"`

	// The `from` entries for port 9644. The default is the pods of the namespace.
	// +kubebuilder:validation:MaxItems=64
	Monitoring []networkingv1.NetworkPolicyPeer `json:"monitoring,omitempty"`
}
