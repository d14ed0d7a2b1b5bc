package render

import (
	"cmp"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/api/v1alpha1"
)

// A node ignores these variables. The kubelet expands them in the others and in the arguments.
const (
	nodeIDVariable     = "NODE_ID"
	hostIPVariable     = "HOST_IP"
	formatFlagVariable = "FORMAT_FLAG"
)

func reference(variable string) string { return "$(" + variable + ")" }

func fromField(name, path string) corev1.EnvVar {
	return corev1.EnvVar{Name: name, ValueFrom: &corev1.EnvVarSource{
		FieldRef: &corev1.ObjectFieldSelector{APIVersion: "v1", FieldPath: path},
	}}
}

func nodeIDFromOrdinal() corev1.EnvVar {
	return fromField(nodeIDVariable, "metadata.labels['"+appsv1.PodIndexLabel+"']")
}

// environment is for a container that reads server.properties. nodeID sets nodeIDVariable.
func (r *Renderer) environment(pool v1alpha1.Pool, nodeID corev1.EnvVar) []corev1.EnvVar {
	env := []corev1.EnvVar{
		nodeID,
		fromField(hostIPVariable, "status.hostIP"),
		// The node is not ready, and leads nothing that another can, until its name leads to this pod.
		fromField("KAFKA_ADVERTISED_HOST_ADDRESSES", "status.podIPs"),
		{Name: "KAFKA_NODE_ID", Value: reference(nodeIDVariable)},
		{Name: "KAFKA_ADVERTISED_LISTENERS", Value: r.advertisedListeners(pool)},
		// O6: a container restarts without the init container. If its volume is empty by then, a single voter would form
		// a cluster. With this variable it counts as formatted to join.
		{Name: "CLUSTER_ID", Value: r.clusterID},
	}
	if r.spec.SASL.On() && pool.Voters > 0 {
		// The voter that forms the cluster creates these users. No password is in an argument or a variable.
		env = append(env,
			corev1.EnvVar{Name: "KAFKA_INTER_BROKER_USER", Value: NodeUser},
			corev1.EnvVar{Name: "KAFKA_INTER_BROKER_PASSWORD_FILE", Value: secretsDirectory + "/" + keyNodePassword},
			corev1.EnvVar{Name: "KAFKA_CLIENT_USERS", Value: AdminUser + "," + OperatorUser},
			corev1.EnvVar{Name: "KAFKA_CLIENT_PASSWORDS_FILE", Value: secretsDirectory + "/" + keyInitialPasswords},
		)
	}
	return env
}

func (r *Renderer) advertisedListeners(pool v1alpha1.Pool) string {
	host := literal(r.names.StatefulSet(pool.Name)) + "-" + reference(nodeIDVariable) + "." +
		literal(r.names.ServiceHost(r.names.HeadlessService()))
	var advertised []string
	for _, l := range r.listeners(pool) {
		if l == externalListener {
			advertised = append(advertised, l.name+"://"+r.externalAddress())
		} else {
			advertised = append(advertised, l.name+"://"+address(host, l.port))
		}
	}
	return strings.Join(advertised, ",")
}

func (r *Renderer) externalAddress() string {
	id := reference(nodeIDVariable)
	// An IPv6 address needs the brackets, and a node also takes them off an IPv4 address.
	host := cmp.Or(withID(literal(r.spec.External.Host), id), "["+reference(hostIPVariable)+"]")
	if r.usesNodePorts() {
		return host + ":${file:" + configDirectory + "/" + keyNodePorts + ":" + id + "}"
	}
	return address(host, r.spec.External.Port)
}
