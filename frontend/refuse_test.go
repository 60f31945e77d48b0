package frontend

import (
	"net"
	"testing"

	"github.com/brokerd/brokerd/internal/socket"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestRefuse closes the listener and opens it again, while another process has taken its address
// meanwhile.
func TestRefuse(t *testing.T) {
	s := startServer(t, Options{})
	address := s.Addr
	reachable := func() bool {
		nc, err := net.Dial("tcp", address)
		if err != nil {
			return false
		}
		_ = nc.Close()
		return true
	}
	before := s.OpenChannel()
	s.Refuse(true)
	if !s.Refusing() || reachable() {
		t.Error("new connections are not refused")
	}
	s.Refuse(false)
	if s.Refusing() || !reachable() {
		t.Error("new connections are still refused")
	}
	s.Refuse(true)
	thief, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	s.Refuse(false)
	if err := thief.Close(); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "the server listens where it can again", reachable)
	if s.Refusing() {
		t.Error("the server still says that it refuses")
	}
	before.Sync(1)
}

func TestListenOnIPv6(t *testing.T) {
	l, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skip("no IPv6 here")
	}
	_ = l.Close()
	s := startServer(t, Options{})
	if err := s.Listen(t.Context(), AMQP, nil, "[::1]:0", "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	if n := len(s.Addrs("AMQP", false)); n != 3 {
		t.Fatalf("%d listeners", n)
	}
	nc, err := net.Dial("tcp", s.Addrs("AMQP", false)[1].String())
	check(err)
	defer nc.Close()
	if !socket.IsLoopback(nc.RemoteAddr()) {
		t.Error("::1 is not seen as loopback")
	}
	if err := s.Listen(t.Context(), AMQP, nil, "127.0.0.1:0", s.Addr); err == nil {
		t.Error("a taken address is accepted")
	}
}
