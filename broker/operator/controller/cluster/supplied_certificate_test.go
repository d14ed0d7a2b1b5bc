package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"fluxmq.io/operator/pki"
	"fluxmq.io/operator/plan"
)

type oneSecret struct {
	client.Reader
	data map[string][]byte
}

func (s oneSecret) Get(_ context.Context, _ client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	into.(*corev1.Secret).Data = s.data
	return nil
}

func pairFor100Hours(t *testing.T, now time.Time) (pair pki.Pair, ca []byte) {
	root, err := pki.NewAuthority("authority", now)
	if err != nil {
		t.Fatal(err)
	}
	authority, err := pki.LoadAuthority(root)
	if err != nil {
		t.Fatal(err)
	}
	if pair, _, err = authority.Ensure(pair, pki.Request{Name: "main", Lifetime: 100 * time.Hour}, now); err != nil {
		t.Fatal(err)
	}
	return pair, root.Certificate
}

// Running nodes and open connections can hide a bad renewal until the next restart (Strimzi #5466 and #6649).
func TestSuppliedCertificateIsChecked(t *testing.T) {
	issued := time.Unix(1_700_000_000, 0)
	pair, ca := pairFor100Hours(t, issued)
	other, otherCA := pairFor100Hours(t, issued)
	for name, c := range map[string]struct {
		key, ca  []byte
		age      time.Duration
		reason   string
		warnings int
	}{
		"valid":             {pair.Key, ca, 80 * time.Hour, "", 0},
		"two authorities":   {pair.Key, slices.Concat(otherCA, ca), 0, "", 0},
		"another key":       {other.Key, ca, 0, reasonCertificate, 0},
		"another authority": {pair.Key, otherCA, 0, reasonCertificate, 0},
		"a damaged ca.crt":  {pair.Key, []byte("text"), 0, reasonCertificate, 0},
		"not valid yet":     {pair.Key, ca, -2 * time.Hour, reasonCertificate, 0},
		"about to expire":   {pair.Key, ca, 95 * time.Hour, "", 1},
		"expired":           {pair.Key, ca, 101 * time.Hour, reasonCertificate, 0},
	} {
		p := examplePass()
		p.cluster.Spec.TLS.ExistingSecret, p.input.Now = "own", issued.Add(c.age)
		p.reader = oneSecret{data: map[string][]byte{"tls.crt": pair.Certificate, "tls.key": c.key, "ca.crt": c.ca}}
		err := p.checkCertificate(t.Context())
		p.describe(outcome{})
		if reasonOf(err) != c.reason || len(p.status.Warnings) != c.warnings {
			t.Errorf("%s: got %v and %q", name, err, p.status.Warnings)
		}
		p.input.Now = p.input.Now.Add(time.Minute)
		if later := p.checkCertificate(t.Context()); err != nil && later.Error() != err.Error() {
			t.Errorf("%s: the message changes, so each pass would write the status: %v", name, later)
		}
	}
}

func TestCertificateMustFitTheRunningNodes(t *testing.T) {
	p := examplePass()
	pair, ca := pairFor100Hours(t, p.input.Now)
	secret := &corev1.Secret{Data: map[string][]byte{"tls.crt": pair.Certificate, "tls.key": pair.Key, "ca.crt": ca}}
	if err := p.checkFitsPeers(secret); err != nil {
		t.Error(err)
	}
	if p.askError = (&tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}}); p.checkFitsPeers(secret) == nil {
		t.Error("it passes while the nodes serve another authority's certificate")
	}
	if p.askError, p.input.Sets = nil, []plan.Set{{Pool: "a", Replicas: 1}}; p.checkFitsPeers(secret) == nil {
		t.Error("it passes without the pod's name")
	}
}
