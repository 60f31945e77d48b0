package frontend

import (
	"net"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestRefuse closes the listener and opens it again, while another process has taken its address meanwhile.
func TestRefuse(t *testing.T) {
	s := startServer(t, Options{})
	address := s.Addrs()[0].String()
	reachable := func() bool {
		nc, err := net.Dial("tcp", address)
		if err != nil {
			return false
		}
		_ = nc.Close()
		return true
	}
	before := s.openChannel()
	s.Refuse(true)
	if !s.Refusing() || reachable() {
		t.Error("new connections are not refused")
	}
	s.Refuse(false)
	if s.Refusing() || !reachable() {
		t.Error("new connections are refused after the end of that")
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
	before.sync(1) // it was there all the time
}
