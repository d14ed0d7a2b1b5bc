package kafka

import (
	"context"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/render"
)

// No test here sends a request, so no client connects.
type fakeSecrets struct {
	client.Reader
	data  map[string][]byte
	reads int
}

func (f *fakeSecrets) Get(_ context.Context, _ client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	f.reads++
	into.(*corev1.Secret).Data = f.data
	return nil
}

func fixture(t *testing.T) (*Clients, *fakeSecrets, *v1alpha1.FluxmqCluster) {
	secrets := &fakeSecrets{data: map[string][]byte{render.KeyOperatorPassword: []byte("first")}}
	clients := NewClients(secrets)
	t.Cleanup(clients.Close)
	cluster := &v1alpha1.FluxmqCluster{}
	cluster.Name, cluster.Namespace, cluster.Spec.ClusterDomain = "main", "kafka", "invalid"
	cluster.Spec.Pools = []v1alpha1.Pool{{Name: "a", Replicas: 3, Roles: []v1alpha1.Role{v1alpha1.RoleBroker}}}
	return clients, secrets, cluster
}

func TestClientIsKeptUntilItsInputsChange(t *testing.T) {
	clients, secrets, cluster := fixture(t)
	cluster.Spec.TLS.Enabled = new(false)
	now := time.Unix(0, 0)
	clients.now = func() time.Time { return now }
	after := func(elapsed time.Duration) *Client {
		now = now.Add(elapsed)
		c, err := clients.For(t.Context(), cluster)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	first := after(0)
	if after(time.Second) != first || secrets.reads != 1 || after(secretsMaxAge) != first {
		t.Errorf("the client or its Secret was not kept; %d reads", secrets.reads)
	}
	secrets.data[render.KeyOperatorPassword] = []byte("second")
	second := after(secretsMaxAge)
	if second.connection.Password != "second" {
		t.Error("the client has the old password")
	}
	cluster.UID = "another"
	third := after(0)
	if third == second {
		t.Error("a new cluster of the same name has the old client")
	}
	clients.Forget(client.ObjectKeyFromObject(cluster))
	if third.raw.Context().Err() == nil || len(clients.entries) > 0 {
		t.Error("a forgotten client is still open")
	}
}

func TestBadAuthorityNeverMeansPlaintext(t *testing.T) {
	clients, secrets, cluster := fixture(t)
	for _, authority := range []string{"", "not PEM"} {
		secrets.data[render.KeyCA] = []byte(authority)
		if _, err := clients.For(t.Context(), cluster); err == nil {
			t.Errorf("the authority %q was accepted", authority)
		}
	}
}
