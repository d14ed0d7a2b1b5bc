package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/pki"
	"fluxmq.io/operator/render"
)

const reasonCertificate = "CertificateUnusable"

// renewCertificate issues and renews the nodes' certificate, unless the user supplies it. Nodes reload it by themselves.
func (p *pass) renewCertificate(ctx context.Context) error {
	if !p.cluster.Spec.TLS.On() || p.cluster.Spec.TLS.ExistingSecret != "" {
		return nil
	}
	secret, err := p.readSecret(ctx, render.TLSSecret(p.cluster))
	if err == nil {
		err = p.issue(ctx, secret)
	}
	return cannot(err, reasonCertificate, "keep the certificate current")
}

// checkCertificate is for the Secret that the spec names. It also fills in the status.
func (p *pass) checkCertificate(ctx context.Context) error {
	if !p.cluster.Spec.TLS.On() {
		return nil
	}
	name := render.TLSSecret(p.cluster)
	secret, err := p.readSecret(ctx, name)
	if err != nil {
		return cannot(err, reasonCertificate, "read the Secret %s", name)
	}
	if secret == nil || len(secret.Data[render.KeyCA]) == 0 || len(secret.Data[corev1.TLSPrivateKeyKey]) == 0 {
		return blockedBy(reasonCertificate, "The Secret %s must exist, and have tls.crt, tls.key and ca.crt.", name)
	}
	notAfter, err := pki.NotAfter(secret.Data[corev1.TLSCertKey])
	if err != nil {
		return cannot(err, reasonCertificate, "read tls.crt of the Secret %s", name)
	}
	p.status.CertificateNotAfter = &metav1.Time{Time: notAfter}
	if p.input.Now.After(notAfter) {
		return blockedBy(reasonCertificate, "The certificate in the Secret %s has expired. Renew it.", name)
	}
	leaf, err := p.verifyForNodes(secret)
	if err != nil {
		return cannot(err, reasonCertificate, "use the certificate in the Secret %s", name)
	}
	if p.cluster.Spec.TLS.ExistingSecret == "" {
		return nil
	}
	if notAfter.Sub(p.input.Now) < notAfter.Sub(leaf.NotBefore)/10 {
		p.warnings = append(p.warnings, "The certificate in the Secret "+name+" is in the last tenth of its lifetime. Renew it.")
	}
	if host := missingName(leaf, p.clientHosts()); host != "" {
		p.warnings = append(p.warnings, "The certificate in the Secret "+name+" lacks the name "+host+", which clients use.")
	}
	return nil
}

// verifyForNodes also demands the names by which the nodes reach each other.
func (p *pass) verifyForNodes(secret *corev1.Secret) (*x509.Certificate, error) {
	leaf, err := verifyCertificate(secret, secret, p.input.Now)
	if err != nil {
		return nil, err
	}
	var hosts []string
	for _, set := range p.input.Sets {
		for i := range set.Replicas {
			hosts = append(hosts, p.names.Host(set.Pool, set.FirstID+i))
		}
	}
	if host := missingName(leaf, hosts); host != "" {
		return nil, errors.New("it lacks the name " + host)
	}
	return leaf, nil
}

func (p *pass) clientHosts() (hosts []string) {
	if p.plan.Serve {
		hosts = []string{p.names.ServiceHost(p.names.BootstrapService()), p.names.ServiceHost(p.names.BrokersService())}
	}
	if external := p.cluster.Spec.External; external.Enabled {
		hosts = append(hosts, external.BootstrapHost)
		for _, node := range p.brokerNodes() {
			hosts = append(hosts, strings.ReplaceAll(external.Host, "{id}", strconv.Itoa(int(node.ID))))
		}
	}
	return hosts
}

func missingName(leaf *x509.Certificate, hosts []string) string {
	for _, host := range hosts {
		if host != "" && leaf.VerifyHostname(host) != nil {
			return host
		}
	}
	return ""
}

// verifyCertificate finds a bad renewal, which running nodes and open connections can hide until a pod restarts.
// The authorities are those of `peer`.
func verifyCertificate(secret, peer *corev1.Secret, now time.Time) (*x509.Certificate, error) {
	pair, err := tls.X509KeyPair(secret.Data[corev1.TLSCertKey], secret.Data[corev1.TLSPrivateKeyKey])
	if err != nil {
		return nil, err
	}
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: now}
	options.Roots.AppendCertsFromPEM(peer.Data[render.KeyCA])
	options.Intermediates.AppendCertsFromPEM(secret.Data[corev1.TLSCertKey])
	_, err = pair.Leaf.Verify(options)
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		// The library's text has the current time, so each pass would write the status.
		err = errors.New("it or its authority has expired or is not valid yet")
	}
	return pair.Leaf, err
}

func (p *pass) issue(ctx context.Context, current *corev1.Secret) error {
	if current != nil {
		if err := p.checkOwn("Secret", current); err != nil {
			return err
		}
	}
	authority, err := p.authority(ctx, current != nil || len(p.input.Sets) > 0)
	if err != nil {
		return err
	}
	var issued *corev1.Secret
	switch issued, p.renewAt, err = p.render.Certificate(authority, current, p.brokerNodes(), time.Now()); {
	case err != nil || issued == nil:
		return err
	case current == nil:
		err = p.create(ctx, issued)
	default:
		err = p.change(ctx, current, func() { current.Data = issued.Data })
	}
	if err == nil {
		p.announce(ctx, corev1.EventTypeNormal, "IssueCertificate", "The Secret "+issued.Name+" has a new certificate.")
	}
	return err
}

// authority never replaces an authority that is in use, because nodes and clients would not trust the new one.
func (p *pass) authority(ctx context.Context, inUse bool) (*corev1.Secret, error) {
	name := p.names.AuthoritySecret()
	secret, err := p.readSecret(ctx, name)
	switch {
	case err != nil:
		return nil, err
	case secret != nil:
		return secret, p.checkOwn("Secret", secret)
	case inUse:
		return nil, blockedBy("AuthorityMissing", "The Secret %s is gone, so the certificate cannot be renewed. Restore it. "+
			"To get a new authority instead, delete this resource and the Secret %s, and apply the resource again. "+
			"That stops all nodes, and keeps their volumes.", name, render.TLSSecret(p.cluster))
	}
	if secret, err = p.render.NewAuthority(time.Now()); err != nil {
		return nil, err
	}
	return secret, p.create(ctx, secret)
}
