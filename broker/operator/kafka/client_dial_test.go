package kafka

import (
	"io"
	"net"
	"testing"
)

// listenOnce gives its first connection the response. Without a response, it closes the connection.
func listenOnce(t *testing.T, response []byte) net.Listener {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			if sent, _ := conn.Write(response); sent > 0 {
				_, _ = io.Copy(io.Discard, conn)
			}
		}
	}()
	return listener
}

func TestDialTakesTheReservedPortOnlyIfItServes(t *testing.T) {
	frame := []byte{0, 0, 0, 1, 0}
	for state, response := range map[string][]byte{"serves": frame, "closes": nil, "refuses": nil} {
		advertised, reserved := listenOnce(t, frame), listenOnce(t, response)
		want := advertised
		switch state {
		case "serves":
			want = reserved
		case "refuses":
			reserved.Close()
		}
		d := &dialer{reservedPort: reserved.Addr().(*net.TCPAddr).Port}
		conn, err := d.dial(t.Context(), "tcp", advertised.Addr().String())
		if err != nil {
			t.Fatalf("if the reserved port %s: %v", state, err)
		}
		if conn.RemoteAddr().String() != want.Addr().String() || d.drops.Load() != 0 {
			t.Errorf("if the reserved port %s, the dial reaches %v after %d drops", state, conn.RemoteAddr(), d.drops.Load())
		}
		conn.Close()
	}
}
