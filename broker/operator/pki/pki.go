// Package pki makes a cluster's certificate authority and the certificate that its nodes share.
//
// It does no I/O and reads no clock. A node loads a changed certificate by itself, so a renewal restarts no pod.
package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"time"
)

const (
	// AuthorityLifetime is long because the operator cannot rotate an authority.
	AuthorityLifetime = 20 * 365 * 24 * time.Hour
	// A node refuses a certificate that is not valid yet, and its clock may be behind ours.
	clockSkew = time.Hour
)

var (
	// ErrInvalid means that a stored certificate or key cannot be used.
	ErrInvalid = errors.New("invalid certificate or key")
	// ErrAuthorityExpired means that the authority can sign no valid certificate.
	ErrAuthorityExpired = errors.New("the certificate authority has expired")
)

// Pair is a certificate and its private key, both in PEM.
type Pair struct {
	Certificate, Key []byte
}

// Authority signs certificates.
type Authority struct {
	certificate *x509.Certificate
	key         crypto.PrivateKey
}

// Request describes the nodes' certificate. Hosts are DNS names, wildcards or IP addresses.
type Request struct {
	Name     string
	Hosts    []string
	Lifetime time.Duration
}

// NewAuthority makes a self-signed authority.
func NewAuthority(name string, now time.Time) (Pair, error) {
	return sign(&x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             now.Add(-clockSkew),
		NotAfter:              now.Add(AuthorityLifetime),
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}, nil)
}

// LoadAuthority reads what NewAuthority made.
func LoadAuthority(pair Pair) (*Authority, error) {
	loaded, err := tls.X509KeyPair(pair.Certificate, pair.Key)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if !loaded.Leaf.IsCA {
		return nil, fmt.Errorf("%w: the certificate is not an authority's", ErrInvalid)
	}
	return &Authority{loaded.Leaf, loaded.PrivateKey}, nil
}

// NotAfter returns when the first certificate in a PEM text expires.
func NotAfter(text []byte) (time.Time, error) {
	certificate, err := parse(text)
	if err != nil {
		return time.Time{}, err
	}
	return certificate.NotAfter, nil
}

func parse(text []byte) (*x509.Certificate, error) {
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("%w: expected PEM", ErrInvalid)
	}
	certificate, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return certificate, nil
}

func (a *Authority) issue(request Request, now time.Time) (Pair, error) {
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: request.Name},
		NotBefore:             now.Add(-clockSkew),
		NotAfter:              a.expiry(now, request.Lifetime),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
	}
	for _, host := range request.Hosts {
		if address := net.ParseIP(host); address != nil {
			template.IPAddresses = append(template.IPAddresses, address)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return sign(template, a)
}

// A certificate never outlives its authority, so its own date is the one to watch.
func (a *Authority) expiry(issued time.Time, lifetime time.Duration) time.Time {
	end := issued.Truncate(time.Second).Add(lifetime.Truncate(time.Second))
	if end.After(a.certificate.NotAfter) {
		return a.certificate.NotAfter
	}
	return end
}

// sign makes a new key. Without an issuer, the certificate is self-signed.
func sign(template *x509.Certificate, issuer *Authority) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, fmt.Errorf("generating a key: %w", err)
	}
	if issuer == nil {
		issuer = &Authority{template, key}
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, issuer.certificate, key.Public(), issuer.key)
	if err != nil {
		return Pair{}, fmt.Errorf("signing a certificate: %w", err)
	}
	encodedKey, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, fmt.Errorf("encoding a key: %w", err)
	}
	return Pair{
		Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
		Key:         pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encodedKey}),
	}, nil
}
