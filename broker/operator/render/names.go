package render

import (
	"fmt"

	"fluxmq.io/operator/api/v1alpha1"
)

// The ports of a node.
const (
	// PortReserved serves as PortInternal does, but only the nodes, the operator and its Jobs use it.
	PortReserved   = 9091
	PortInternal   = 9092
	PortController = 9093
	PortExternal   = 9094
	PortRegistry   = 8081
	PortHTTP       = 9644
)

// Labels and annotations. Existing selectors hold these labels, so they can never be renamed.
const (
	LabelManagedBy = v1alpha1.ManagedByLabel
	ManagedBy      = v1alpha1.ManagedBy
	LabelCluster   = v1alpha1.ClusterLabel
	// LabelPool is on a pool's StatefulSet, pods, claims, ConfigMaps and check Job.
	LabelPool = "fluxmq.io/pool"
	// LabelComponent tells the pods of nodes from those of Jobs.
	LabelComponent = "app.kubernetes.io/component"
	ComponentNode  = "node"
	ComponentJob   = "job"
	// LabelBroker is "true" on the pods that serve clients.
	LabelBroker = "fluxmq.io/broker"

	// AnnotationRevision holds Renderer.Revision on a StatefulSet, its pods and the check Job.
	AnnotationRevision = "fluxmq.io/revision"
	// AnnotationClusterID is on each claim (O6).
	AnnotationClusterID = "fluxmq.io/cluster-id"
)

// ContainerName is the container that runs the node, or the command of a Job.
const ContainerName = "fluxmq"

// Paths in a container.
const (
	dataDirectory    = "/var/lib/fluxmq"
	configDirectory  = "/etc/fluxmq/config"
	secretsDirectory = "/etc/fluxmq/secrets"
	tlsDirectory     = "/etc/fluxmq/tls"
	configFlag       = "--config=" + configDirectory + "/" + KeyServerProperties
)

// Node is one node of a pool. The pool may have been removed from the resource.
type Node struct {
	Pool string
	ID   int32
}

// Names gives the names of a cluster's objects and hosts.
type Names struct {
	Cluster, Namespace, Domain string
}

// NamesOf returns the names of a cluster.
func NamesOf(c *v1alpha1.FluxmqCluster) Names {
	return Names{Cluster: c.Name, Namespace: c.Namespace, Domain: c.Spec.ClusterDomain}
}

// StatefulSet is the name of a pool's StatefulSet.
func (n Names) StatefulSet(pool string) string { return n.Cluster + "-" + pool }

// Pod is the name of a node's pod, whose ordinal is the node's id.
func (n Names) Pod(pool string, id int32) string {
	return fmt.Sprintf("%s-%d", n.StatefulSet(pool), id)
}

// Claim is the name of a node's volume claim.
func (n Names) Claim(pool string, id int32) string { return dataVolume + "-" + n.Pod(pool, id) }

// HeadlessService gives each pod its name in the DNS.
func (n Names) HeadlessService() string { return n.Cluster + "-nodes" }

// BootstrapService leads to the brokers that are ready.
func (n Names) BootstrapService() string { return n.Cluster }

// BrokersService resolves to all brokers, also if none is ready.
func (n Names) BrokersService() string { return n.Cluster + "-brokers" }

// ExternalService is for bootstrapping from outside Kubernetes. A broker's own Service adds its id.
func (n Names) ExternalService() string { return n.Cluster + "-external" }

// CredentialsSecret holds the cluster's identity and passwords.
func (n Names) CredentialsSecret() string { return n.Cluster + "-credentials" }

// AuthoritySecret holds the authority's key. No pod mounts it.
func (n Names) AuthoritySecret() string { return n.Cluster + "-ca" }

// CheckJob is the Job that checks an image and a configuration.
func (n Names) CheckJob() string { return n.Cluster + "-check" }

// MoveJob is the Job that moves replicas. It has one name, so that two never run at once (O1).
func (n Names) MoveJob() string { return n.Cluster + "-move" }

// ServiceHost is the full name of a Service in the DNS.
func (n Names) ServiceHost(service string) string {
	return service + "." + n.Namespace + ".svc." + n.Domain
}

// Host is the name that a node advertises inside Kubernetes.
func (n Names) Host(pool string, id int32) string {
	return n.Pod(pool, id) + "." + n.ServiceHost(n.HeadlessService())
}

// BrokerAddress is the host and port of a broker's internal listener.
func (n Names) BrokerAddress(pool string, id int32) string {
	return address(n.Host(pool, id), PortInternal)
}

// BootstrapServers is for clients inside Kubernetes. It resolves only once the cluster has formed.
func (n Names) BootstrapServers() string {
	return address(n.ServiceHost(n.BootstrapService()), PortInternal) + "," +
		address(n.ServiceHost(n.BrokersService()), PortInternal)
}

// Selector matches every object of the cluster, including the pods of Jobs.
func (n Names) Selector() map[string]string {
	return map[string]string{LabelManagedBy: ManagedBy, LabelCluster: n.Cluster}
}

// NodeSelector matches the pods and claims of the cluster's nodes.
func (n Names) NodeSelector() map[string]string {
	return with(n.Selector(), LabelComponent, ComponentNode)
}

// The Helm chart selects by app.kubernetes.io/instance. Without that label, no release takes these pods for its own.
func (n Names) labels() map[string]string {
	return with(n.Selector(), "app.kubernetes.io/name", "fluxmq")
}

// TLSSecret is the name of the Secret with the nodes' certificate and KeyCA.
func TLSSecret(c *v1alpha1.FluxmqCluster) string {
	if c.Spec.TLS.ExistingSecret != "" {
		return c.Spec.TLS.ExistingSecret
	}
	return c.Name + "-tls"
}

func address(host string, port int32) string { return fmt.Sprintf("%s:%d", host, port) }
