package render

import (
	"cmp"
	"fmt"
	"iter"
	"regexp"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/api/v1alpha1"
)

// KeyServerProperties is the file of a pool's ConfigMap that its nodes start with.
const KeyServerProperties = "server.properties"

const (
	keyNodePorts    = "node-ports.properties"
	providerPackage = "org.apache.kafka.common.config.provider."
	// maxPoolReplicas is the API's limit of Pool.Replicas.
	maxPoolReplicas = 1000
)

// ConfigMap is immutable and named by its content, so a container that restarts reads what its pod began with.
// The name can change while the Revision does not.
func (r *Renderer) ConfigMap(pool v1alpha1.Pool) *corev1.ConfigMap {
	data := map[string]string{KeyServerProperties: r.serverProperties(pool).String()}
	if r.hasExternal(pool) && r.usesNodePorts() {
		// A pod cannot add numbers. The table has every id that the pool can grow to, so scaling does not change it.
		ports := properties{}
		for id := pool.FirstID; id < pool.FirstID+maxPoolReplicas; id++ {
			ports[fmt.Sprint(id)] = fmt.Sprint(r.nodePort(id))
		}
		data[keyNodePorts] = ports.String()
	}
	meta := r.owned(r.names.StatefulSet(pool.Name) + "-" + hash(data))
	meta.Labels[LabelPool] = pool.Name
	return &corev1.ConfigMap{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "ConfigMap"},
		ObjectMeta: meta,
		Immutable:  new(true),
		Data:       data,
	}
}

// serverProperties lacks node.id and advertised.listeners, which each pod has in its variables.
func (r *Renderer) serverProperties(pool v1alpha1.Pool) properties {
	return merged(r.defaultProperties(), r.spec.Config.Strings(),
		r.nodeProperties(pool), r.listenerProperties(pool), r.securityProperties(pool), r.recoveryProperties(pool))
}

// defaultProperties are those that spec.config may replace.
func (r *Renderer) defaultProperties() properties {
	p := properties{"inter.broker.reserved.port": fmt.Sprint(PortReserved)}
	var brokers int32
	for _, pool := range r.spec.Pools {
		if isBroker(pool) {
			brokers += pool.Replicas
		}
	}
	// A node's own default counts the brokers that have registered, so an early topic could get one replica. A smaller
	// cluster keeps that default, because it follows the cluster's growth without a restart.
	if brokers >= 3 {
		p["default.replication.factor"] = "3"
	}
	if r.spec.SASL.On() {
		p[mechanismsKey] = Mechanism
	}
	return p
}

// NameWait is how long a restarted node waits for DNS caches before it joins.
func NameWait(c *v1alpha1.FluxmqCluster) time.Duration {
	ms, err := strconv.ParseInt(strings.TrimSpace(string(c.Spec.Config["advertised.host.cache.ms"])), 10, 32)
	if err != nil {
		ms = 30_000 // the node's default
	}
	return time.Duration(ms) * time.Millisecond
}

func (r *Renderer) nodeProperties(pool v1alpha1.Pool) properties {
	var roles, controllers []string
	for _, role := range []v1alpha1.Role{v1alpha1.RoleBroker, v1alpha1.RoleController} {
		if pool.HasRole(role) {
			roles = append(roles, string(role))
		}
	}
	for _, voter := range voters(r.cluster) {
		controllers = append(controllers, address(r.names.Host(voter.Pool, voter.ID), PortController))
	}
	p := properties{
		"process.roles":                       strings.Join(roles, ","),
		"controller.quorum.bootstrap.servers": strings.Join(controllers, ","),
		"log.dirs":                            dataDirectory + "/data",

		"config.providers":            "dir,file",
		"config.providers.dir.class":  providerPackage + "DirectoryConfigProvider",
		"config.providers.file.class": providerPackage + "FileConfigProvider",
	}
	if pool.Zone != "" {
		p["broker.rack"] = pool.Zone
	}
	return p
}

// listener is a Kafka listener. Its port in the pod has the same name in lower case.
type listener struct {
	name string
	port int32
}

var (
	internalListener   = listener{"INTERNAL", PortInternal}
	controllerListener = listener{"CONTROLLER", PortController}
	externalListener   = listener{"EXTERNAL", PortExternal}
)

func (r *Renderer) listeners(pool v1alpha1.Pool) []listener {
	var listeners []listener
	if isBroker(pool) {
		listeners = append(listeners, internalListener)
	}
	if pool.HasRole(v1alpha1.RoleController) {
		listeners = append(listeners, controllerListener)
	}
	if r.hasExternal(pool) {
		listeners = append(listeners, externalListener)
	}
	return listeners
}

func (r *Renderer) listenerProperties(pool v1alpha1.Pool) properties {
	protocol := SecurityProtocol(r.spec.TLS.On(), r.spec.SASL.On())
	// Every node connects to the controllers, and proves cluster.secret there in place of SASL.
	protocols := []string{controllerListener.name + ":" + SecurityProtocol(r.spec.TLS.On(), false)}
	var bound []string
	for _, l := range r.listeners(pool) {
		bound = append(bound, l.name+"://"+address("", l.port))
		if l != controllerListener {
			protocols = append(protocols, l.name+":"+protocol)
		}
	}
	p := properties{
		"listeners":                      strings.Join(bound, ","),
		"listener.security.protocol.map": strings.Join(protocols, ","),
		"controller.listener.names":      controllerListener.name,
		"metrics.listener":               address("", PortHTTP),
	}
	if isBroker(pool) {
		p["inter.broker.listener.name"] = internalListener.name
	}
	if r.hasRegistry(pool) {
		p["schema.registry.listener"] = address("", PortRegistry)
		p["schema.registry.security.protocol"] = protocol
	}
	return p
}

func (r *Renderer) securityProperties(pool v1alpha1.Pool) properties {
	p := properties{"cluster.secret": secretPlaceholder(keyClusterSecret)}
	if r.spec.TLS.On() {
		p["ssl.certificate.location"] = tlsDirectory + "/" + corev1.TLSCertKey
		p["ssl.key.location"] = tlsDirectory + "/" + corev1.TLSPrivateKeyKey
		p["ssl.truststore.type"] = "PEM"
		p["ssl.truststore.location"] = tlsDirectory + "/" + KeyCA
	}
	if !r.spec.SASL.On() {
		return p
	}
	p["authorizer.class.name"] = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	p["super.users"] = "User:" + strings.Join(SuperUsers(r.cluster), ";User:")
	// A dedicated controller needs the mechanism too, to create NodeUser when it forms the cluster.
	p["sasl.mechanism.inter.broker.protocol"] = Mechanism
	if isBroker(pool) {
		p["listener.name.internal.scram-sha-512.sasl.jaas.config"] = JAASConfig(NodeUser, secretPlaceholder(keyNodePassword))
	}
	return p
}

func secretPlaceholder(key string) string { return "${dir:" + secretsDirectory + ":" + key + "}" }

var secretReference = regexp.MustCompile(
	`\$\{dir:(?:` + secretsDirectory + `|` + v1alpha1.MountsDirectory + `/([\w.-]+)):([\w.-]+)\}`)

// SecretKeys yields the name of the Secret and the key for each placeholder that a node resolves when it starts.
func (r *Renderer) SecretKeys(configMap *corev1.ConfigMap) iter.Seq2[string, string] {
	return func(yield func(secret, key string) bool) {
		for _, match := range secretReference.FindAllStringSubmatch(configMap.Data[KeyServerProperties], -1) {
			if !yield(cmp.Or(match[1], r.names.CredentialsSecret()), match[2]) {
				return
			}
		}
	}
}
