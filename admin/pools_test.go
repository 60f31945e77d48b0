package admin

import (
	"net"
	"testing"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/internal/slots"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// pipes is a listener with a number of clients at one address.
type pipes struct {
	net.Listener
	left int
}

func (p *pipes) Accept() (net.Conn, error) {
	if p.left == 0 {
		return nil, net.ErrClosed
	}
	p.left--
	c, _ := net.Pipe()
	return c, nil
}

func TestConnectionsHaveShares(t *testing.T) {
	pool := &slots.Pool{Size: 8, Reserve: 4}
	var open []net.Conn
	for _, c := range []struct {
		user, tag, method string
		want              int
	}{
		{"ann", "management", "", 4},
		{"root", "administrator", "", 4},
		{"root", "administrator", adminv1.StandbyService_Replicate_FullMethodName, 4},
		{"", "", "", 2}, // these never log in
	} {
		l, before := sharedListener{&pipes{left: 20}, pool}, len(open)
		by := caller{user: auth.Identity{Name: c.user, Tags: []string{c.tag}}}
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			if c.user == "" || conn.(*sharedConn).passTo(by.owner(c.method)) {
				open = append(open, conn)
			}
		}
		if got := len(open) - before; got != c.want {
			t.Errorf("%+v: got %d connections", c, got)
		}
	}
	for _, conn := range open {
		_ = conn.Close()
	}
	if pool.Used() != 0 {
		t.Errorf("%d places are never given back", pool.Used())
	}
}
