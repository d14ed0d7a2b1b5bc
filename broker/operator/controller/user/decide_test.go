package user

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/controller/entity"
)

type (
	spec   = v1alpha1.FluxmqUserSpec
	status = v1alpha1.FluxmqUserStatus
)

func reasonOf(err error) string { return entity.Condition("", err).Reason }

// rules has one rule for each topic. A name in capitals is denied.
func rules(topics string) (all []v1alpha1.ACLRule) {
	for _, name := range strings.Fields(topics) {
		rule := v1alpha1.ACLRule{Resource: "Topic", Name: name, PatternType: "Literal", Permission: "Allow", Host: "*"}
		if name == strings.ToUpper(name) {
			rule.Permission = "Deny"
		}
		rule.Operations = []v1alpha1.ACLOperation{"Read"}
		all = append(all, rule)
	}
	return all
}

func aclsOf(topics string) map[acl]bool {
	_, set := expand(rules(topics))
	return set
}

func alice() *v1alpha1.FluxmqUser {
	u := &v1alpha1.FluxmqUser{Spec: spec{Cluster: "main"}}
	u.Name = "alice"
	return u
}

func secretWith(owner, password string) *corev1.Secret {
	secret := &corev1.Secret{Data: map[string][]byte{passwordKey: []byte(password)}}
	secret.Annotations = map[string]string{ownerAnnotation: owner}
	return secret
}

func TestDecideACLs(t *testing.T) {
	for name, c := range map[string]struct{ wanted, managed, seen, want string }{
		"settled":         {"a", "a", "a", ""},
		"foreign stays":   {"", "a", "a x", "-a"},
		"drift":           {"a", "a", "", "+a"},
		"listed twice":    {"a a", "", "", "+a"},
		"taken over":      {"a", "", "a", "+a"},
		"broker lags":     {"", "a", "", "-a"},
		"order of a swap": {"b B", "A a", "A a", "+B +b -a -A"},
	} {
		var got []string
		decided := decide(spec{ACLs: rules(c.wanted)}, status{ManagedACLs: rules(c.managed)}, observed{acls: aclsOf(c.seen)})
		for _, step := range decided.steps {
			for _, a := range step.acls {
				got = append(got, map[bool]string{false: "+", true: "-"}[step.deletes]+a.name)
			}
		}
		if !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%s: got %v, want %s", name, got, c.want)
		}
	}
}

func TestDecideQuotas(t *testing.T) {
	seen := observed{quotas: map[string]float64{"producer_byte_rate": 5, "request_percentage": 9}}
	for rate, want := range map[int64]string{
		5: "map[] []",
		6: "map[producer_byte_rate:6] []",
		0: "map[] [producer_byte_rate]",
	} {
		wanted := spec{Quotas: v1alpha1.Quotas{ProducerByteRate: rate}}
		c := decide(wanted, status{ManagedQuotas: []string{"producer_byte_rate"}}, seen)
		if got := fmt.Sprint(c.setQuotas, c.removeQuotas); got != want {
			t.Errorf("rate %d: got %s, want %s", rate, got, want)
		}
	}
}

func TestAdmitName(t *testing.T) {
	for name, want := range map[string]bool{"alice": true, "admin": false, "ANONYMOUS": false} {
		if err := admitName(name, []string{"admin"}); (err == nil) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A password is refused, or it stays one value for Java and for librdkafka.
func FuzzPassword(f *testing.F) {
	for _, password := range []string{"s3cret=#;", "", "a\n", "a\nb=c", `a" b="c`, `a"b`, `a\`, "ä"} {
		f.Add(password)
	}
	f.Fuzz(func(t *testing.T, password string) {
		secret, err := wantedSecret(alice(), secretWith("main/alice", password), endpoint{bootstrap: "main:9092"}, "new")
		if reasonOf(err) == reasonPassword {
			return
		}
		java, librdkafka := string(secret.Data["sasl.jaas.config"]), string(secret.Data["librdkafka.properties"])
		quoted, lines := strings.Split(java, `"`), strings.Fields(librdkafka)
		if len(quoted) != 5 || quoted[3] != password || strings.Contains(java, `\`) ||
			len(lines) != 5 || lines[4] != "sasl.password="+password {
			t.Errorf("%q gives %q and %q", password, java, librdkafka)
		}
	})
}
