package pki

import (
	"bytes"
	"crypto/x509"
	"errors"
	"testing"
	"time"
)

var (
	start   = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	request = Request{Name: "main", Hosts: []string{"*.nodes.example", "192.0.2.1"}, Lifetime: 90 * time.Hour}
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newAuthority() *Authority { return must(LoadAuthority(must(NewAuthority("test", start)))) }

func verify(a *Authority, pair Pair, host string, now time.Time) error {
	roots := x509.NewCertPool()
	roots.AddCert(a.certificate)
	_, err := must(parse(pair.Certificate)).Verify(x509.VerifyOptions{Roots: roots, DNSName: host, CurrentTime: now})
	return err
}

func TestEnsure(t *testing.T) {
	a := newAuthority()
	first, foreign := must(a.issue(request, start)), must(newAuthority().issue(request, start))
	for name, test := range map[string]struct {
		current Pair
		request Request
		age     time.Duration
		renews  bool
	}{
		"just before two thirds": {first, request, 60*time.Hour - time.Second, false},
		"fewer hosts":            {first, Request{"main", nil, request.Lifetime}, 0, false},
		"at two thirds":          {first, request, 60 * time.Hour, true},
		"expired":                {first, request, 1000*time.Hour + time.Millisecond, true},
		"not valid yet":          {must(a.issue(request, start.Add(9*time.Hour))), request, 0, true},
		"missing":                {Pair{}, request, 0, true},
		"another key":            {Pair{first.Certificate, foreign.Key}, request, 0, true},
		"another authority":      {foreign, request, 0, true},
		"another lifetime":       {first, Request{"main", request.Hosts, time.Hour}, 0, true},
		"only another host":      {first, Request{"main", []string{"new.example"}, request.Lifetime}, 0, true},
		"at the authority's end": {first, request, AuthorityLifetime - time.Hour, true},
	} {
		t.Run(name, func(t *testing.T) {
			now := start.Add(test.age)
			pair, renewAt, err := a.Ensure(test.current, test.request, now)
			if err != nil || bytes.Equal(pair.Certificate, test.current.Certificate) == test.renews {
				t.Fatalf("want a renewal: %v; error: %v", test.renews, err)
			}
			for _, host := range []string{"pod-7.nodes.example", "192.0.2.1"} {
				if err := errors.Join(verify(a, pair, host, now.Add(-time.Minute)), verify(a, pair, host, renewAt)); err != nil {
					t.Error(err)
				}
			}
			if again, at, _ := a.Ensure(pair, test.request, now); !bytes.Equal(again.Key, pair.Key) || !at.Equal(renewAt) {
				t.Error("the result is renewed again at once")
			}
		})
	}
}

func TestUnusableAuthorities(t *testing.T) {
	a := newAuthority()
	if _, _, err := a.Ensure(Pair{}, request, start.Add(AuthorityLifetime)); !errors.Is(err, ErrAuthorityExpired) {
		t.Errorf("an expired authority gave %v", err)
	}
	for _, pair := range []Pair{{}, must(a.issue(request, start))} {
		if _, err := LoadAuthority(pair); !errors.Is(err, ErrInvalid) {
			t.Errorf("loading gave %v", err)
		}
	}
	if _, err := NotAfter([]byte("text")); !errors.Is(err, ErrInvalid) {
		t.Errorf("a text without PEM gave %v", err)
	}
}
