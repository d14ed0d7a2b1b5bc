package pki

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"time"
)

// Ensure returns the pair that the nodes should have now, and when to call it again.
//
// That is current, unless it is missing, damaged, from another authority, made for another lifetime, short of a host
// or in the last third of its lifetime.
func (a *Authority) Ensure(current Pair, request Request, now time.Time) (Pair, time.Time, error) {
	if !now.Before(a.certificate.NotAfter) {
		return Pair{}, time.Time{}, ErrAuthorityExpired
	}
	if old, err := parse(current.Certificate); err == nil && old.CheckSignatureFrom(a.certificate) == nil {
		// A running node refuses a certificate without the host that it advertises, so the earlier hosts stay.
		request.Hosts = slices.Concat(request.Hosts, hostsOf(old))
		if _, err := tls.X509KeyPair(current.Certificate, current.Key); err == nil && a.isGood(old, request, now) {
			return current, a.renewalTime(old.NotAfter, request.Lifetime), nil
		}
	}
	request.Hosts = canonical(request.Hosts)
	issued, err := a.issue(request, now)
	return issued, a.renewalTime(a.expiry(now, request.Lifetime), request.Lifetime), err
}

func (a *Authority) isGood(certificate *x509.Certificate, request Request, now time.Time) bool {
	return slices.Equal(canonical(hostsOf(certificate)), canonical(request.Hosts)) &&
		certificate.NotAfter.Equal(a.expiry(certificate.NotBefore.Add(clockSkew), request.Lifetime)) &&
		!now.Before(certificate.NotBefore) &&
		now.Before(a.renewalTime(certificate.NotAfter, request.Lifetime))
}

func (a *Authority) renewalTime(notAfter time.Time, lifetime time.Duration) time.Time {
	if notAfter.Equal(a.certificate.NotAfter) {
		return notAfter // A new certificate would last no longer.
	}
	return notAfter.Add(-lifetime / 3)
}

func hostsOf(certificate *x509.Certificate) []string {
	hosts := slices.Clone(certificate.DNSNames)
	for _, address := range certificate.IPAddresses {
		hosts = append(hosts, address.String())
	}
	return hosts
}

func canonical(hosts []string) []string {
	result := slices.Clone(hosts)
	for i, host := range result {
		if address := net.ParseIP(host); address != nil {
			result[i] = address.String()
		}
	}
	slices.Sort(result)
	return slices.Compact(result)
}
