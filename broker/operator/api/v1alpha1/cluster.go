package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// FluxmqCluster is a cluster of fluxmq nodes. Deleting it keeps the volume claims and the Secrets.
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:shortName=fmq,categories=fluxmq
// +kubebuilder:printcolumn:name=Nodes,type=integer,JSONPath=`.status.nodes`
// +kubebuilder:printcolumn:name=Ready,type=integer,JSONPath=`.status.readyNodes`
// +kubebuilder:printcolumn:name=Updated,type=integer,JSONPath=`.status.updatedNodes`
// +kubebuilder:printcolumn:name=Available,type=string,JSONPath=`.status.conditions[?(@.type=="Available")].status`
// +kubebuilder:printcolumn:name=Blocked,type=string,JSONPath=`.status.conditions[?(@.type=="Blocked")].status`
// +kubebuilder:printcolumn:name=Age,type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name=Status,type=string,JSONPath=`.status.conditions[?(@.type=="Progressing")].message`
// +kubebuilder:printcolumn:name=Bootstrap,type=string,JSONPath=`.status.bootstrapServers`,priority=1
// +kubebuilder:validation:XValidation:rule=`self.metadata.name.matches('^[a-z]([a-z0-9-]{0,30}[a-z0-9])?$')`,message="metadata.name must start with a letter and have at most 32 lower-case letters, digits and dashes."
// +kubebuilder:validation:XValidation:rule=`!self.metadata.name.matches('-(nodes|brokers|external(-[0-9]+)?)$')`,message="metadata.name cannot end in -nodes, -brokers, -external or -external-N, because another cluster's Services have such names."
// +kubebuilder:validation:XValidation:rule=`!has(self.spec.featureLevel) || self.spec.?featureLevel == oldSelf.spec.?featureLevel || self.spec.featureLevel >= oldSelf.?status.?featureLevel.orValue(0)`,fieldPath=".spec.featureLevel",message="featureLevel cannot be lower than status.featureLevel, because raising the level cannot be undone."
type FluxmqCluster struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec FluxmqClusterSpec `json:"spec"`
	// The default keeps deployment tools waiting until the operator has seen the resource.
	// +kubebuilder:default={observedGeneration:-1}
	Status FluxmqClusterStatus `json:"status,omitempty"`
}

// FluxmqClusterList is a list of clusters.
// +kubebuilder:object:root=true
type FluxmqClusterList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []FluxmqCluster `json:"items"`
}

// FluxmqClusterSpec is the cluster that the user wants.
// ---
// The API server skips a rule with oldSelf if the field is absent before or after the edit. A field that cannot change
// therefore has a default, as do its parents, or its rule is on the parent.
// +kubebuilder:validation:XValidation:rule=`!self.external.enabled || self.sasl.enabled || self.external.?allowWithoutSasl.orValue(false)`,fieldPath=".external.enabled",message="external.enabled without SASL lets anyone who reaches the port read and delete all topics. To accept that, set external.allowWithoutSasl."
// +kubebuilder:validation:XValidation:rule=`!self.external.enabled || !self.tls.enabled || has(self.tls.existingSecret) || has(self.external.host)`,fieldPath=".external.host",message="external.host is required, because the generated certificate cannot name the machines' addresses."
// +kubebuilder:validation:XValidation:rule=`!self.external.enabled || self.external.type != 'NodePort' || self.pools.all(p, !('broker' in p.roles) || self.external.nodePort + p.firstId + p.replicas <= 65535)`,fieldPath=".external.nodePort",message="external.nodePort plus 1 plus the highest id of a broker must be at most 65535."
type FluxmqClusterSpec struct {
	// The image of the nodes. A change restarts the pods in turn.
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule=`self.matches('^[A-Za-z0-9][A-Za-z0-9._:/@-]*$')`,message="image must be a reference such as registry.example.com/fluxmq:1.0."
	Image string `json:"image"`

	// When Kubernetes pulls the image.
	// +kubebuilder:validation:Enum=Always;IfNotPresent;Never
	// +kubebuilder:default=IfNotPresent
	ImagePullPolicy corev1.PullPolicy `json:"imagePullPolicy,omitempty"`

	// The Secrets with which Kubernetes pulls the image.
	// +kubebuilder:validation:MaxItems=16
	ImagePullSecrets []corev1.LocalObjectReference `json:"imagePullSecrets,omitempty"`

	// Keys of `server.properties`, with quoted values. Unless a key is dynamic, a change restarts the pods in turn. For a
	// password, the value `${dir:/etc/fluxmq/mounts/SECRET:KEY}` reads a key of one of the `secretMounts`.
	// +kubebuilder:default={}
	// +kubebuilder:validation:XValidation:rule=`!self.exists(k, k in ['node.id', 'broker.id', 'broker.rack', 'process.roles', 'controller.quorum.voters', 'controller.quorum.bootstrap.servers', 'controller.quorum.auto.join.enable'])`,messageExpression=`'config cannot set %s, because the operator derives it from pools.'.format([self.filter(k, k in ['node.id', 'broker.id', 'broker.rack', 'process.roles', 'controller.quorum.voters', 'controller.quorum.bootstrap.servers', 'controller.quorum.auto.join.enable'])[0]])`
	// +kubebuilder:validation:XValidation:rule=`!self.exists(k, k in ['log.dir', 'log.dirs', 'metadata.log.dir', 'adopt.log.dirs'])`,messageExpression=`'config cannot set %s, because the data must stay on the volume.'.format([self.filter(k, k in ['log.dir', 'log.dirs', 'metadata.log.dir', 'adopt.log.dirs'])[0]])`
	// +kubebuilder:validation:XValidation:rule=`!self.exists(k, k in ['listeners', 'advertised.listeners', 'host', 'port', 'controller.listener.names', 'inter.broker.listener.name', 'listener.security.protocol.map', 'security.inter.broker.protocol', 'metrics.listener', 'metrics.security.protocol', 'schema.registry.listener', 'schema.registry.security.protocol'])`,messageExpression=`'config cannot set %s, because the operator sets up the listeners.'.format([self.filter(k, k in ['listeners', 'advertised.listeners', 'host', 'port', 'controller.listener.names', 'inter.broker.listener.name', 'listener.security.protocol.map', 'security.inter.broker.protocol', 'metrics.listener', 'metrics.security.protocol', 'schema.registry.listener', 'schema.registry.security.protocol'])[0]])`
	// +kubebuilder:validation:XValidation:rule=`!self.exists(k, k in ['cluster.secret', 'allow.insecure.peers', 'controller.plaintext.mode', 'tls.enable', 'ssl.client.auth', 'authorizer.class.name', 'super.users', 'sasl.mechanism.inter.broker.protocol', 'sasl.mechanism.controller.protocol'])`,messageExpression=`'config cannot set %s, because the operator derives it from tls and sasl.'.format([self.filter(k, k in ['cluster.secret', 'allow.insecure.peers', 'controller.plaintext.mode', 'tls.enable', 'ssl.client.auth', 'authorizer.class.name', 'super.users', 'sasl.mechanism.inter.broker.protocol', 'sasl.mechanism.controller.protocol'])[0]])`
	// +kubebuilder:validation:XValidation:rule=`!self.exists(k, k.matches('^(config[.]providers|listener[.]name[.](internal|controller)[.]|ssl[.](certificate|key|keystore|truststore)[.])'))`,messageExpression=`'config cannot set %s, because the nodes and the operator connect with it.'.format([self.filter(k, k.matches('^(config[.]providers|listener[.]name[.](internal|controller)[.]|ssl[.](certificate|key|keystore|truststore)[.])'))[0]])`
	// +kubebuilder:validation:XValidation:rule=`!('sasl.enabled.mechanisms' in self) || self['sasl.enabled.mechanisms'].contains('SCRAM-SHA-512')`,message="sasl.enabled.mechanisms in config must include SCRAM-SHA-512, with which the nodes log in."
	// +kubebuilder:validation:XValidation:rule=`!self.exists(k, self[k].contains('${') && !self[k].matches(r'^[$][{]dir:/etc/fluxmq/mounts/\w[\w.-]*:\w[\w.-]*[}]$'))`,messageExpression=`'The value of %s in config can use a provider only as ${dir:/etc/fluxmq/mounts/SECRET:KEY}.'.format([self.filter(k, self[k].contains('${') && !self[k].matches(r'^[$][{]dir:/etc/fluxmq/mounts/\w[\w.-]*:\w[\w.-]*[}]$'))[0]])`
	// +kubebuilder:validation:XValidation:rule=`!self.exists(k, self[k].contains('${') && !k.matches('[.](password|secret|jaas[.]config|keystore[.]key|access[.]key|access[.]key[.]id)$'))`,messageExpression=`'The value of %s in config cannot use a provider, because it is not a password.'.format([self.filter(k, self[k].contains('${') && !k.matches('[.](password|secret|jaas[.]config|keystore[.]key|access[.]key|access[.]key[.]id)$'))[0]])`
	// +kubebuilder:validation:XValidation:rule=`!self.exists(k, k.endsWith('sasl.enabled.mechanisms') && self[k].matches('(?i)plain'))`,message="sasl.enabled.mechanisms in config cannot include PLAIN, which would accept the first passwords of the super users for ever."
	Config Config `json:"config,omitempty"`

	// The keys of `config` that may change even if that can delete records, as a shorter retention does.
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=249
	// +listType=set
	AllowDataLoss []string `json:"allowDataLoss,omitempty"`

	// The groups of nodes. Each is one StatefulSet. If you remove a pool, its nodes are emptied first.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=16
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:XValidation:rule=`self.map(p, p.voters).sum() in [1, 3, 5, 7]`,message="The voters of all pools must add up to 1, 3, 5 or 7."
	// +kubebuilder:validation:XValidation:rule=`self.exists(p, 'broker' in p.roles && p.replicas > 0)`,message="pools must have at least one node with the role broker."
	// +kubebuilder:validation:XValidation:rule=`self.all(a, self.all(b, a.name == b.name || a.firstId != b.firstId && (a.firstId + a.replicas <= b.firstId || b.firstId + b.replicas <= a.firstId)))`,message="The node ids of two pools overlap. A pool has replicas ids, starting at firstId."
	// +kubebuilder:validation:XValidation:rule=`self.all(a, oldSelf.all(b, a.name == b.name || a.firstId != b.firstId && (a.firstId + a.replicas <= b.firstId || b.firstId + b.replicas <= a.firstId)))`,message="A pool cannot be renamed or take over another pool's node ids. Add a pool with an unused firstId, and then remove the old one."
	// +kubebuilder:validation:XValidation:rule=`oldSelf.all(a, a.voters == 0 || self.exists(b, b.name == a.name))`,message="A pool with voters cannot be removed or renamed, because the quorum cannot change."
	// +kubebuilder:validation:XValidation:rule=`self.all(a, a.voters == 0 || oldSelf.exists(b, b.name == a.name))`,message="A new pool cannot have voters, because the quorum cannot change."
	Pools []Pool `json:"pools"`

	// TLS on the client and controller listeners.
	// +kubebuilder:default={enabled:true}
	TLS TLS `json:"tls,omitempty"`

	// SCRAM-SHA-512 and ACLs, with the super user `admin`.
	// +kubebuilder:default={enabled:true}
	SASL SASL `json:"sasl,omitempty"`

	// A listener for clients outside Kubernetes, with one Service for each broker and one for bootstrapping.
	// +kubebuilder:default={enabled:false,type:LoadBalancer}
	External External `json:"external,omitempty"`

	// The REST API of the schema registry.
	SchemaRegistry SchemaRegistry `json:"schemaRegistry,omitempty"`

	// How Prometheus finds the nodes, which always serve their metrics on port 9644.
	Monitoring Monitoring `json:"monitoring,omitempty"`

	// Which pods may connect to the nodes.
	NetworkPolicy NetworkPolicy `json:"networkPolicy,omitempty,omitzero"`

	// The DNS domain of the Kubernetes cluster. It cannot change.
	// +kubebuilder:default=cluster.local
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule=`!format.dns1123Subdomain().validate(self).hasValue()`,message="clusterDomain must be a DNS name."
	// +kubebuilder:validation:XValidation:rule=`self == oldSelf`,message="clusterDomain cannot change, because the voters' addresses contain it."
	ClusterDomain string `json:"clusterDomain,omitempty"`

	// The id of the cluster that the volumes hold. If its credentials are lost, the operator makes new ones.
	// +kubebuilder:validation:Pattern=`^[A-Za-z0-9_-]{22}$`
	ExistingClusterID string `json:"existingClusterId,omitempty"`

	// The level to which the feature `fluxmq.version` is raised once all pods are updated. That cannot be undone. If the
	// field is not set, the level stays as it is.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=32767
	FeatureLevel int32 `json:"featureLevel,omitempty"`

	// If it is true, the operator takes no further step, and changes no topic or user.
	Paused bool `json:"paused,omitempty"`

	// Any text, such as the time. A change restarts the pods in turn.
	// +kubebuilder:validation:MaxLength=64
	RestartedAt string `json:"restartedAt,omitempty"`

	// Whether replicas are moved to new brokers. If `cluster.healing` is on, the cluster does that in any case.
	// +kubebuilder:default=true
	RebalanceOnScaleUp *bool `json:"rebalanceOnScaleUp,omitempty"`

	// The bytes per second that each node may send and fetch while replicas are moved, or 0 for no limit. It must exceed
	// what producers write. The default is 50 MiB. A change starts the running moves again.
	// +kubebuilder:validation:Minimum=0
	MoveBytesPerSecond *int64 `json:"moveBytesPerSecond,omitempty"`

	// How long all other pods must have been ready before a serving pod is stopped. Clients reconnect meanwhile.
	// +kubebuilder:default=30
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=3600
	MinReadySeconds *int32 `json:"minReadySeconds,omitempty"`

	// Deletes the claim of a node whose volume is lost, so that the node starts with an empty one.
	Replace *Replace `json:"replace,omitempty"`
}

// SchemaRegistry configures the schema registry.
type SchemaRegistry struct {
	// Whether the brokers serve it, on port 8081. It has the TLS and the users of the client listener.
	Enabled bool `json:"enabled,omitempty"`
}

// Monitoring configures the discovery of the nodes' metrics.
type Monitoring struct {
	// Whether the operator creates a PodMonitor. That needs the Prometheus operator.
	PodMonitor bool `json:"podMonitor,omitempty"`

	// The labels by which your Prometheus selects the PodMonitor.
	// +kubebuilder:validation:MaxProperties=32
	// +kubebuilder:validation:XValidation:rule=`self.all(k, !format.qualifiedName().validate(k).hasValue())`,message="labels has a key that is not a valid name in Kubernetes."
	Labels map[string]string `json:"labels,omitempty"`
}

// Replace names a claim to delete (O5).
type Replace struct {
	// The id of the node.
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=99999
	Node int32 `json:"node"`

	// The `metadata.uid` of the node's claim. The new claim gets another one, so the field acts only once.
	// +kubebuilder:validation:Schemaless
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=36
	// +kubebuilder:validation:XValidation:rule=`!format.uuid().validate(self).hasValue()`,message="claimUID must be the metadata.uid of the node's claim."
	ClaimUID types.UID `json:"claimUID"`
}
