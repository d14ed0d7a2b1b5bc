package kafka

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// Behind a firewall that drops packets, each new connection takes this much longer.
	reservedDialTimeout = 500 * time.Millisecond
	// A slow name server can look like one drop.
	dropsOfFirewall = 2
)

// dialer prefers a broker's reserved port, which clients cannot fill. A pod from an older template or image lacks that
// port, and a NetworkPolicy may close it, so the advertised port comes next.
type dialer struct {
	reservedPort int
	tls          *tls.Config // nil for plaintext
	// drops counts the consecutive connections for which only the advertised port has responded at all.
	drops atomic.Int64
}

func (d *dialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	wasDropped := false
	if d.reservedPort != 0 {
		quick := net.Dialer{Timeout: reservedDialTimeout}
		conn, err := quick.DialContext(ctx, network, net.JoinHostPort(host, strconv.Itoa(d.reservedPort)))
		if wasDropped = err != nil && !errors.Is(err, syscall.ECONNREFUSED); !wasDropped {
			d.drops.Store(0)
		}
		if err == nil {
			if conn, err = d.greet(conn, host); err == nil {
				return conn, nil
			}
		}
	}
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if wasDropped {
		d.drops.Add(1)
	}
	return d.greet(conn, host)
}

// greet adds TLS, and makes sure that a broker serves the connection. A service mesh accepts connections for a closed
// port too, and a broker that waits for its name closes them. After an error of the kind "dial", franz-go tries another
// broker.
func (d *dialer) greet(conn net.Conn, host string) (net.Conn, error) {
	if d.tls != nil {
		config := d.tls.Clone()
		config.ServerName = host
		conn = tls.Client(conn, config)
	}
	err := errors.Join(conn.SetDeadline(time.Now().Add(dialTimeout)), askVersions(conn), conn.SetDeadline(time.Time{}))
	if err != nil {
		conn.Close()
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: conn.RemoteAddr(), Err: err}
	}
	return conn, nil
}

func askVersions(conn net.Conn) error {
	if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 0)); err != nil {
		return err
	}
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return err
	}
	_, err := io.CopyN(io.Discard, conn, int64(size))
	return err
}
