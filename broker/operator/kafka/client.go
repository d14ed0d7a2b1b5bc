// Package kafka is the operator's admin client for a fluxmq cluster.
package kafka

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	// TimeoutMillis is the timeout for requests that have such a field. It is below requestDeadline, so that a broker
	// without a quorum can still say so.
	TimeoutMillis = 10_000

	requestDeadline = 15 * time.Second
	dialTimeout     = 3 * time.Second
	lookupMaxAge    = time.Second
)

// Connection is all that a client needs to reach a cluster.
type Connection struct {
	Seeds []string
	// If ReservedPort is set, each connection tries that port of its host first.
	ReservedPort int
	// If ClusterID is set, Controller refuses a cluster with another id.
	ClusterID string
	// Authority has the trusted certificates in PEM. If it is empty, the client does not use TLS.
	Authority string
	// If Username is empty, the client does not use SASL. The mechanism is SCRAM-SHA-512.
	Username, Password string
	usesPlain          bool // in place of SCRAM
}

func (c Connection) equal(other Connection) bool {
	return slices.Equal(c.Seeds, other.Seeds) && c.ClusterID == other.ClusterID && c.Authority == other.Authority &&
		c.Username == other.Username && c.Password == other.Password && c.ReservedPort == other.ReservedPort
}

func (c Connection) options(d *dialer) ([]kgo.Opt, error) {
	if len(c.Seeds) == 0 { // franz-go would use localhost.
		return nil, errors.New("the cluster has no brokers")
	}
	options := []kgo.Opt{
		kgo.SeedBrokers(c.Seeds...),
		kgo.ClientID("fluxmq-operator"),
		kgo.Dialer(d.dial),
		kgo.RequestRetries(3),
		kgo.RetryTimeout(requestDeadline),
		kgo.DisableClientMetrics(),
	}
	if c.Authority != "" {
		roots := x509.NewCertPool()
		if !roots.AppendCertsFromPEM([]byte(c.Authority)) {
			return nil, errors.New("the cluster's certificate authority is not a PEM certificate")
		}
		d.tls = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	}
	if c.usesPlain {
		options = append(options, kgo.SASL(plain.Auth{User: c.Username, Pass: c.Password}.AsMechanism()))
	} else if c.Username != "" {
		options = append(options, kgo.SASL(scram.Auth{User: c.Username, Pass: c.Password}.AsSha512Mechanism()))
	}
	return options, nil
}

// Client sends requests to one cluster. It is safe for concurrent use.
type Client struct {
	// Admin answers its metadata calls from a cache. Use Metadata for anything that a safety check depends on.
	Admin *kadm.Client

	raw        *kgo.Client
	dialer     *dialer
	connection Connection
	lookup     struct { // the last result of Controller
		sync.Mutex
		broker  kmsg.Requestor
		err     error
		expires time.Time
	}
}

// NewClient returns a client that connects with its first request. The caller must close it.
func NewClient(connection Connection) (*Client, error) {
	d := &dialer{reservedPort: connection.ReservedPort}
	options, err := connection.options(d)
	if err != nil {
		return nil, err
	}
	raw, err := kgo.NewClient(options...)
	if err != nil {
		return nil, err
	}
	admin := kadm.NewClient(raw)
	admin.SetTimeoutMillis(TimeoutMillis)
	return &Client{Admin: admin, raw: raw, dialer: d, connection: connection}, nil
}

// Close ends the connections, and fails the requests that still run.
func (c *Client) Close() { c.raw.Close() }

// Authority returns the certificates that the client trusts, or "" without TLS.
func (c *Client) Authority() string { return c.connection.Authority }

// ReservedPortIsBlocked reports whether a firewall seems to keep this client from the reserved port.
func (c *Client) ReservedPortIsBlocked() bool { return c.dialer.drops.Load() >= dropsOfFirewall }

// Request sends a request to a suitable broker, and retries it until its deadline.
func (c *Client) Request(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	return withDeadline{c.raw}.Request(ctx, request)
}

// Broker sends requests to one broker, with a deadline and without retries.
func (c *Client) Broker(id int32) kmsg.Requestor { return withDeadline{c.raw.Broker(int(id))} }

// Metadata asks any broker for all brokers and topics.
func (c *Client) Metadata(ctx context.Context) (*kmsg.MetadataResponse, error) {
	return kmsg.NewPtrMetadataRequest().RequestWith(ctx, c)
}

// Controller returns the broker that leads the quorum, or one fixed broker if the controllers are dedicated. A broker
// applies a change before it responds, so a caller that keeps to this broker reads its own writes.
//
// Callers share a result for several times as long as it took. Otherwise each topic of an unreachable cluster would
// wait for its own timeout, and hold up the topics of other clusters.
func (c *Client) Controller(ctx context.Context) (kmsg.Requestor, error) {
	c.lookup.Lock()
	defer c.lookup.Unlock()
	if began := time.Now(); began.After(c.lookup.expires) {
		c.lookup.broker, c.lookup.err = c.findController(ctx)
		c.lookup.expires = time.Now().Add(lookupMaxAge + 3*time.Since(began))
	}
	return c.lookup.broker, c.lookup.err
}

func (c *Client) findController(ctx context.Context) (kmsg.Requestor, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{}
	response, err := request.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	if want := c.connection.ClusterID; want != "" && (response.ClusterID == nil || *response.ClusterID != want) {
		return nil, fmt.Errorf("the brokers do not belong to the cluster with the id %s", want)
	}
	if response.ControllerID < 0 {
		return nil, errors.New("the cluster has no live broker")
	}
	return c.Broker(response.ControllerID), nil
}

// AcceptsPassword logs in on a new connection. No API reveals a credential, so only a login can compare one.
func (c *Client) AcceptsPassword(ctx context.Context, username, password string) (bool, error) {
	connection := c.connection
	connection.Username, connection.Password = username, password
	user, err := NewClient(connection)
	if err != nil {
		return false, err
	}
	defer user.Close()
	_, err = user.findController(ctx)
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		return false, nil
	}
	return err == nil, err
}

type withDeadline struct{ kmsg.Requestor }

func (w withDeadline) Request(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, requestDeadline)
	defer cancel()
	response, err := w.Requestor.Request(ctx, request)
	if err != nil {
		err = fmt.Errorf("%s: %w", kmsg.NameForKey(request.Key()), err)
	}
	return response, err
}
