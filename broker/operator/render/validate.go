package render

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"fluxmq.io/operator/api/v1alpha1"
)

// FieldError means that the resource cannot be applied because of one field.
type FieldError struct {
	Field, Problem string
}

func (e *FieldError) Error() string { return e.Field + " " + e.Problem }

const mechanismsKey = "sasl.enabled.mechanisms"

// reservedKeys would change a node's identity, data directory, addresses or trust (O7). A final * matches any rest.
var reservedKeys = []string{
	"node.id", "broker.id", "broker.rack", "process.roles", "config.providers*",
	"controller.quorum.voters", "controller.quorum.bootstrap.servers", "controller.quorum.auto.join.enable",
	"log.dir", "log.dirs", "metadata.log.dir", "adopt.log.dirs",
	"host", "port", "listeners", "advertised.listeners", "listener.security.protocol.map", "controller.listener.names",
	"inter.broker.listener.name", "security.inter.broker.protocol", "controller.plaintext.mode",
	"metrics.listener", "metrics.security.protocol", "schema.registry.listener", "schema.registry.security.protocol",
	"cluster.secret", "allow.insecure.peers", "authorizer.class.name", "super.users", "sasl.mechanism.controller.protocol",
	"sasl.mechanism.inter.broker.protocol", "listener.name.internal.*", "listener.name.controller.*",
	"tls.enable", "ssl.client.auth", "ssl.certificate.location", "ssl.key.*", "ssl.keystore.*", "ssl.truststore.*",
}

var (
	keyPattern   = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)
	mountPattern = regexp.MustCompile(`^\$\{dir:` + v1alpha1.MountsDirectory + `/\w[\w.-]*:\w[\w.-]*\}$`)
	// A node never shows the values of these keys. For another key, a placeholder would also evade allowDataLoss.
	passwordKeyPattern = regexp.MustCompile(`\.(password|secret|jaas\.config|keystore\.key|access\.key|access\.key\.id)$`)
	principalPattern   = regexp.MustCompile(`^User:[^;]+$`)
)

// Validate returns a *FieldError if text in the resource could be taken for more than text, or sets what the operator
// depends on. The API server refuses most of this earlier, but its rules can be older than the operator.
func Validate(c *v1alpha1.FluxmqCluster) error {
	errs := []error{
		checkHost("spec.clusterDomain", c.Spec.ClusterDomain),
		checkHost("spec.external.host", withID(c.Spec.External.Host, "0")),
		checkHost("spec.external.bootstrapHost", c.Spec.External.BootstrapHost),
	}
	for _, key := range slices.Sorted(maps.Keys(c.Spec.Config)) {
		errs = append(errs, checkProperty(key, string(c.Spec.Config[key])))
	}
	for _, principal := range c.Spec.SASL.SuperUsers {
		errs = append(errs, checkValue("spec.sasl.superUsers", principal), require(principalPattern.MatchString(principal),
			"spec.sasl.superUsers", "must list principals such as User:alice, without a semicolon"))
	}
	for i, pool := range c.Spec.Pools {
		errs = append(errs, checkPool(fmt.Sprintf("spec.pools[%d]", i), pool, NamesOf(c)))
	}
	return cmp.Or(errs...)
}

func checkProperty(key, value string) error {
	field, lower := fmt.Sprintf("spec.config[%q]", key), strings.ToLower(key)
	if passwordKeyPattern.MatchString(key) {
		value = mountPattern.ReplaceAllString(value, "") // This is the one placeholder that a resource may use.
	}
	mechanisms := strings.Fields(strings.ReplaceAll(strings.ToUpper(value), ",", " "))
	return cmp.Or(
		require(keyPattern.MatchString(key), field, "is not a key of server.properties"),
		require(!isReserved(lower), field, "cannot be set, because the operator depends on it"),
		checkValue(field, value),
		require(lower != mechanismsKey || slices.Contains(mechanisms, Mechanism),
			field, "must include "+Mechanism+", with which the nodes and the operator log in"),
		require(!strings.HasSuffix(lower, mechanismsKey) || !slices.Contains(mechanisms, "PLAIN"),
			field, "cannot include PLAIN, which would accept the first passwords of the super users for ever"),
	)
}

// A node replaces placeholders after it has read the escapes, so a placeholder cannot be escaped.
func checkValue(field, value string) error {
	return cmp.Or(
		require(utf8.ValidString(value) && !strings.ContainsFunc(value, unicode.IsControl),
			field, "must be one line without control characters"),
		require(!strings.Contains(value, "${"),
			field, "cannot contain ${; only a password can be read from a file, as ${dir:"+
				v1alpha1.MountsDirectory+"/SECRET:KEY}"),
	)
}

func checkPool(field string, pool v1alpha1.Pool, names Names) error {
	zone, hasZone := pool.PodTemplate.NodeSelector[corev1.LabelTopologyZone]
	errs := []error{
		require(len(validation.IsDNS1123Label(pool.Name)) == 0, field+".name", "must be a DNS label"),
		require(len(validation.IsValidLabelValue(pool.Zone)) == 0, field+".zone", "must be the value of a label"),
		require(!hasZone || pool.Zone == "" || zone == pool.Zone,
			field+".podTemplate.nodeSelector", "names another zone than the pool's"),
	}
	for _, secret := range pool.PodTemplate.SecretMounts {
		errs = append(errs, require(isHost(secret), field+".podTemplate.secretMounts", "must list names of Secrets"),
			require(secret != names.AuthoritySecret() && secret != names.CredentialsSecret(),
				field+".podTemplate.secretMounts", "cannot list the cluster's own Secret "+secret))
	}
	return cmp.Or(errs...)
}

func checkHost(field, host string) error {
	return require(host == "" || isHost(host), field, "must be a DNS name in lower case, or an IPv4 address")
}

func isHost(text string) bool { return len(validation.IsDNS1123Subdomain(text)) == 0 }

func isReserved(name string) bool {
	return slices.ContainsFunc(reservedKeys, func(pattern string) bool {
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		return name == pattern || (isPrefix && strings.HasPrefix(name, prefix))
	})
}

func require(holds bool, field, problem string) error {
	if holds {
		return nil
	}
	return &FieldError{field, problem}
}
