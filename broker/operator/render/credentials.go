package render

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/api/v1alpha1"
)

// Mechanism is the SASL mechanism of all users.
const Mechanism = "SCRAM-SHA-512"

// The super users that are created when the cluster forms.
const (
	AdminUser    = "admin"    // for people
	NodeUser     = "node"     // for replication
	OperatorUser = "operator" // for the operator and its Jobs
)

// The keys of Names.CredentialsSecret. The passwords exist only with SASL.
const (
	KeyClusterID        = "cluster-id"
	KeyAdminPassword    = "admin-password"
	KeyOperatorPassword = "operator-password"

	keyNodePassword       = "node-password"
	keyClusterSecret      = "cluster-secret"
	keyInitialPasswords   = "initial-passwords"
	keyFormatFlag         = "format-flag"
	keyAdminProperties    = "admin.properties"
	keyOperatorProperties = "operator.properties"
)

const (
	formFlag = "--initial-controllers="
	joinFlag = "--no-initial-controllers"
)

var uuidPattern = regexp.MustCompile(`^[A-Za-z0-9_-]{22}$`)

// Identity is what the credentials say of their cluster (O6).
type Identity struct {
	ClusterID string
	// Formed says that an empty volume can only join the cluster.
	Formed bool
	// Recovering says that the passwords replace lost ones, and that the cluster may not have them yet.
	Recovering bool
}

// SecretError means that a kept Secret cannot be used.
type SecretError struct {
	Secret, Problem string
}

func (e *SecretError) Error() string { return fmt.Sprintf("the Secret %s %s", e.Secret, e.Problem) }

// SuperUsers returns the names of all super users, without the prefix "User:".
func SuperUsers(c *v1alpha1.FluxmqCluster) []string {
	users := []string{AdminUser, NodeUser, OperatorUser}
	for _, principal := range c.Spec.SASL.SuperUsers {
		users = append(users, strings.TrimPrefix(strings.TrimSpace(principal), "User:"))
	}
	slices.Sort(users)
	return slices.Compact(users)
}

// NewCredentials returns a Secret with random passwords. Its cluster id is random too, unless the resource names one.
func NewCredentials(c *v1alpha1.FluxmqCluster) *corev1.Secret {
	names := NamesOf(c)
	var initial []string
	for _, voter := range voters(c) {
		controller := address(names.Host(voter.Pool, voter.ID), PortController)
		initial = append(initial, fmt.Sprintf("%d@%s:%s", voter.ID, controller, randomUUID()))
	}
	data := fixedFields(c)
	data[KeyClusterID] = randomUUID()
	data[keyClusterSecret] = rand.Text()
	data[keyFormatFlag] = formFlag + strings.Join(initial, ",")
	if c.Spec.SASL.On() {
		data[KeyAdminPassword], data[KeyOperatorPassword], data[keyNodePassword] = rand.Text(), rand.Text(), rand.Text()
		data[keyInitialPasswords] = data[KeyAdminPassword] + "," + data[KeyOperatorPassword]
	}
	if c.Spec.ExistingClusterID != "" {
		adoptVolumes(c, data)
	}
	data[keyAdminProperties] = commandConfig(c, AdminUser, KeyAdminPassword)
	data[keyOperatorProperties] = commandConfig(c, OperatorUser, KeyOperatorPassword)

	secret := keptSecret(names, names.CredentialsSecret(), corev1.SecretTypeOpaque)
	for key, value := range data {
		secret.Data[key] = []byte(value)
	}
	return secret
}

// ReadIdentity reads what NewCredentials and MarkFormed wrote. Its error is a *SecretError.
func ReadIdentity(secret *corev1.Secret) (Identity, error) {
	id, flag := string(secret.Data[KeyClusterID]), string(secret.Data[keyFormatFlag])
	var invalid string
	switch {
	case !uuidPattern.MatchString(id):
		invalid = KeyClusterID
	case flag != joinFlag && !strings.HasPrefix(flag, formFlag):
		invalid = keyFormatFlag
	default:
		return Identity{ClusterID: id, Formed: flag == joinFlag, Recovering: secret.Data[keyRecovering] != nil}, nil
	}
	return Identity{}, &SecretError{secret.Name, "has no valid " + invalid +
		"; restore it from a backup, or choose another name for the cluster if it belongs to something else"}
}

// MarkFormed changes the Secret so that no volume can form the cluster again (O6). The kubelet reads the flag at each
// start of a container, so this also holds for pods that exist already.
func MarkFormed(secret *corev1.Secret) { secret.Data[keyFormatFlag] = []byte(joinFlag) }

// CheckFixed returns a *FieldError if the resource does not fit the cluster that the Secret was made for. The API
// server cannot check that if the resource was deleted and applied again.
func CheckFixed(c *v1alpha1.FluxmqCluster, secret *corev1.Secret) error {
	fields := fixedFields(c)
	for _, field := range slices.Sorted(maps.Keys(fields)) {
		if kept := string(secret.Data[field]); kept != fields[field] {
			return &FieldError{field, fmt.Sprintf("is %q, but the cluster of the Secret %s has %q; "+
				"delete the resource and apply it with the earlier value", fields[field], secret.Name, kept)}
		}
	}
	for _, pool := range c.Spec.Pools {
		if !isBroker(pool) && slices.Contains(strings.Split(secret.Annotations[AnnotationBrokerPools], ","), pool.Name) {
			return &FieldError{"spec.pools.roles", fmt.Sprintf("lacks broker in the pool %s, whose nodes are brokers; "+
				"delete the resource with --cascade=orphan, and apply it with the earlier value", pool.Name)}
		}
	}
	return nil
}

// AnnotationBrokerPools is on the credentials, and has the BrokerPools with which the cluster has run.
const AnnotationBrokerPools = "fluxmq.io/broker-pools"

// BrokerPools names the pools whose voters are brokers too. Such a node refuses to start as a dedicated controller.
func BrokerPools(c *v1alpha1.FluxmqCluster) string {
	var names []string
	for _, pool := range c.Spec.Pools {
		if isBroker(pool) && pool.Voters > 0 {
			names = append(names, pool.Name)
		}
	}
	return strings.Join(names, ",")
}

func fixedFields(c *v1alpha1.FluxmqCluster) map[string]string {
	var pods []string
	for _, voter := range voters(c) {
		pods = append(pods, NamesOf(c).Pod(voter.Pool, voter.ID))
	}
	return map[string]string{
		// A copy in another namespace would have the addresses and the secret of the original's nodes.
		"metadata.namespace": c.Namespace,
		"spec.clusterDomain": c.Spec.ClusterDomain,
		"spec.pools.voters":  strings.Join(pods, ","),
		"spec.sasl.enabled":  strconv.FormatBool(c.Spec.SASL.On()),
		"spec.tls.enabled":   strconv.FormatBool(c.Spec.TLS.On()),
	}
}

// commandConfig is the --command-config for a command in one of the cluster's pods.
func commandConfig(c *v1alpha1.FluxmqCluster, user, passwordKey string) string {
	client := Client{BootstrapServers: NamesOf(c).BootstrapServers()}
	if c.Spec.SASL.On() {
		client.User, client.Password = user, secretPlaceholder(passwordKey)
	}
	p := connection(client, c.Spec.TLS.On())
	p["config.providers"] = "dir"
	p["config.providers.dir.class"] = providerPackage + "DirectoryConfigProvider"
	if c.Spec.TLS.On() {
		p["ssl.truststore.location"] = tlsDirectory + "/" + KeyCA
	}
	return p.String()
}

// keptSecret has no owner, so it outlives the resource as the claims do (O5).
func keptSecret(names Names, name string, kind corev1.SecretType) *corev1.Secret {
	return &corev1.Secret{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"},
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: names.Namespace, Labels: names.labels()},
		Type:       kind,
		Data:       map[string][]byte{},
	}
}

// randomUUID is an id in Kafka's form.
func randomUUID() string {
	var id [16]byte
	rand.Read(id[:])
	id[0] &= 0x7f // The text then starts with a letter, and no tool takes it for a flag.
	return base64.RawURLEncoding.EncodeToString(id[:])
}
