package cluster

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/plan"
	"fluxmq.io/operator/render"
)

// Strimzi #12000.
func TestSecretMustKeepItsKeys(t *testing.T) {
	for _, lost := range []string{"", "pw", "cluster-secret", "node-password"} {
		p := examplePass()
		pool := v1alpha1.Pool{Name: "a", Roles: []v1alpha1.Role{v1alpha1.RoleBroker}}
		pool.PodTemplate.SecretMounts = []string{"mine"}
		p.cluster.Spec.TLS.Enabled = new(false)
		p.cluster.Spec.Config = v1alpha1.Config{"ssl.key.password": "${dir:/etc/fluxmq/mounts/mine:pw}"}
		p.render = render.New(p.cluster, "id")
		p.configMaps.Items = []corev1.ConfigMap{*p.render.ConfigMap(pool)}
		p.secrets = map[string]*corev1.Secret{
			"mine":             {Data: map[string][]byte{"pw": nil}},
			"main-credentials": {Data: map[string][]byte{"cluster-secret": nil, "node-password": nil}},
		}
		for _, secret := range p.secrets {
			delete(secret.Data, lost)
		}
		o, err := p.obstacleTo(t.Context(), plan.Set{Pool: "a"}, p.render.StatefulSet(pool, 1).Spec.Template, false)
		if err != nil || (o.Reason == reasonSecretMissing) != (lost != "") || !strings.HasSuffix(o.Clause, lost) {
			t.Errorf("without %q: got %v and %v", lost, o, err)
		}
	}
}
