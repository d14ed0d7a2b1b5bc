package render

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/pki"
)

// KeyCA is the key of TLSSecret with the authority that clients must trust.
const KeyCA = "ca.crt"

// NewAuthority returns Names.AuthoritySecret with a new authority.
func (r *Renderer) NewAuthority(now time.Time) (*corev1.Secret, error) {
	pair, err := pki.NewAuthority(r.names.Cluster+" authority", now)
	if err != nil {
		return nil, err
	}
	return r.pairSecret(r.names.AuthoritySecret(), pair), nil
}

// Certificate returns the TLSSecret to write, or nil if the current one is good, and the time of the next renewal.
// If the Secret does not exist, current is nil. It is not for a cluster with tls.existingSecret.
func (r *Renderer) Certificate(
	authority, current *corev1.Secret, brokers []Node, now time.Time,
) (*corev1.Secret, time.Time, error) {
	issuer, err := pki.LoadAuthority(pairOf(authority))
	if err != nil {
		return nil, time.Time{}, &SecretError{authority.Name, fmt.Sprintf("must be restored from a backup: %v", err)}
	}
	if current == nil {
		current = &corev1.Secret{}
	}
	ca, trusted := pairOf(authority).Certificate, current.Data[KeyCA]
	if len(trusted) > 0 && !bytes.Equal(trusted, ca) {
		return nil, time.Time{}, &SecretError{authority.Name, fmt.Sprintf(
			"does not hold the authority that clients trust, which is %s of %s; restore it from a backup. "+
				"To change to its authority instead, delete this resource and %[2]s, and apply the resource again",
			KeyCA, current.Name)}
	}
	request := pki.Request{Name: r.names.Cluster, Hosts: r.hosts(brokers), Lifetime: r.spec.TLS.CertificateLifetime.Duration}
	pair, renewAt, err := issuer.Ensure(pairOf(current), request, now)
	if err != nil {
		return nil, time.Time{}, fmt.Errorf("issuing a certificate with the Secret %s: %w", authority.Name, err)
	}
	if len(trusted) > 0 && bytes.Equal(pair.Certificate, pairOf(current).Certificate) {
		return nil, renewAt, nil
	}
	secret := r.pairSecret(TLSSecret(r.cluster), pair)
	secret.Data[KeyCA] = ca
	return secret, renewAt, nil
}

func (r *Renderer) hosts(brokers []Node) []string {
	n := r.names
	hosts := []string{"localhost", "*." + n.ServiceHost(n.HeadlessService())}
	for _, service := range []string{n.BootstrapService(), n.BrokersService(), n.HeadlessService()} {
		hosts = append(hosts, service, service+"."+n.Namespace, service+"."+n.Namespace+".svc", n.ServiceHost(service))
	}
	if external := r.spec.External; external.Enabled {
		hosts = append(hosts, external.BootstrapHost)
		for _, broker := range brokers {
			hosts = append(hosts, withID(external.Host, fmt.Sprint(broker.ID)))
		}
	}
	// Renewals go on for a refused resource (O8), and clients may reject a certificate with a malformed name.
	return slices.DeleteFunc(hosts, func(host string) bool { return !isHost(strings.TrimPrefix(host, "*.")) })
}

func (r *Renderer) pairSecret(name string, pair pki.Pair) *corev1.Secret {
	secret := keptSecret(r.names, name, corev1.SecretTypeTLS)
	secret.Data[corev1.TLSCertKey], secret.Data[corev1.TLSPrivateKeyKey] = pair.Certificate, pair.Key
	return secret
}

func pairOf(secret *corev1.Secret) pki.Pair {
	return pki.Pair{Certificate: secret.Data[corev1.TLSCertKey], Key: secret.Data[corev1.TLSPrivateKeyKey]}
}
