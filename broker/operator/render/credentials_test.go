package render

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

func TestAClusterFormsOnce(t *testing.T) {
	c := example()
	secret := NewCredentials(c)
	before, err := ReadIdentity(secret)
	equal(t, "error", err, nil)
	equal(t, "formed", before.Formed, false)
	equal(t, "initial voters", strings.Count(string(secret.Data[keyFormatFlag]), "@"), 3)
	equal(t, "owners", secret.OwnerReferences, nil)

	MarkFormed(secret)
	after, _ := ReadIdentity(secret)
	equal(t, "identity", after, Identity{ClusterID: before.ClusterID, Formed: true})
	for _, pool := range c.Spec.Pools {
		set := New(c, testID).StatefulSet(pool, 3)
		equal(t, "the template can form a cluster", strings.Contains(set.String(), formFlag), false)
		equal(t, "the claims' id", set.Spec.VolumeClaimTemplates[0].Annotations[AnnotationClusterID], testID)
		for _, container := range slices.Concat(set.Spec.Template.Spec.InitContainers, set.Spec.Template.Spec.Containers) {
			for _, variable := range container.Env {
				if from := variable.ValueFrom; from != nil && from.SecretKeyRef != nil {
					equal(t, "the only variable from a Secret", from.SecretKeyRef.Key, keyFormatFlag)
				}
			}
		}
	}
}

func TestDamagedCredentialsHaveNoIdentity(t *testing.T) {
	for _, key := range []string{KeyClusterID, keyFormatFlag} {
		secret := NewCredentials(example())
		secret.Data[key] = []byte("--standalone")
		if _, err := ReadIdentity(secret); !errors.As(err, new(*SecretError)) || !strings.Contains(err.Error(), key) {
			t.Errorf("%s: got %v", key, err)
		}
	}
}

func TestAReappliedResourceMustFitItsSecret(t *testing.T) {
	secret := NewCredentials(example())
	for field, edit := range map[string]func(*spec){
		"":                   func(s *spec) { s.Pools[1].Replicas = 1; slices.Reverse(s.Pools) },
		"spec.pools.voters":  func(s *spec) { s.Pools[0].Name = "other" },
		"spec.tls.enabled":   func(s *spec) { s.TLS.Enabled = new(false) },
		"spec.sasl.enabled":  func(s *spec) { s.SASL.Enabled = new(false) },
		"spec.clusterDomain": func(s *spec) { s.ClusterDomain = "other" },
	} {
		equal(t, "the refused field", refusedField(CheckFixed(example(edit), secret)), field)
	}
}

func TestCertificate(t *testing.T) {
	r, now := New(example(), testID), time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	authority, _ := r.NewAuthority(now)
	first, renewAt, err := r.Certificate(authority, nil, []Node{{"b", 10}}, now)
	if err != nil {
		t.Fatal(err)
	}
	equal(t, "renewal", renewAt.Sub(now), 2*time.Hour)
	equal(t, "authority", first.Data[KeyCA], authority.Data[corev1.TLSCertKey])
	equal(t, "owners", len(first.OwnerReferences)+len(authority.OwnerReferences), 0)
	for id, renews := range map[int32]bool{10: false, 11: true} {
		next, _, err := r.Certificate(authority, first, []Node{{"b", id}}, now)
		equal(t, "error", err, nil)
		equal(t, "renewed", next != nil, renews)
	}

	other, _ := r.NewAuthority(now)
	if next, _, err := r.Certificate(other, first, nil, renewAt); next != nil || !errors.As(err, new(*SecretError)) {
		t.Errorf("another authority would lock the clients out, but gave %v", err)
	}
}
