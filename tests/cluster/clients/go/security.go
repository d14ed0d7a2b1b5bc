package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// security is the file that MATRIX_SECURITY names (see secure_test.py).
type security struct {
	Authority, Identity, Mechanism, User, Password, Token string

	Keytab, Realm, KerberosConfig string
}

func (s security) tlsConfig() (*tls.Config, error) {
	authority, err := os.ReadFile(s.Authority)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authority)
	if s.Identity == "" {
		return config, nil
	}
	identity, err := tls.LoadX509KeyPair(s.Identity, s.Identity)
	config.Certificates = []tls.Certificate{identity}
	return config, err
}

// Without MATRIX_SECURITY, the settings are empty and the TLS configuration is nil.
func loadSecurity() (s security, config *tls.Config, err error) {
	path := os.Getenv("MATRIX_SECURITY")
	if path == "" {
		return s, nil, nil
	}
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	if err == nil {
		config, err = s.tlsConfig()
	}
	return s, config, err
}

func newClient(options ...kgo.Opt) (*kgo.Client, error) {
	s, config, err := loadSecurity()
	if err != nil {
		return nil, err
	}
	if config == nil {
		return kgo.NewClient(options...)
	}
	options = append(options, kgo.DialTLSConfig(config))
	mechanism, found := map[string]sasl.Mechanism{
		"PLAIN":         plain.Auth{User: s.User, Pass: s.Password}.AsMechanism(),
		"SCRAM-SHA-256": scram.Auth{User: s.User, Pass: s.Password}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: s.User, Pass: s.Password}.AsSha512Mechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: s.Token}.AsMechanism(),
	}[s.Mechanism]
	if found {
		options = append(options, kgo.SASL(mechanism))
	}
	return kgo.NewClient(options...)
}
