package admin

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/internal/slots"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// pipes is a listener with any number of clients at one address.
type pipes struct{ net.Listener }

func (pipes) Accept() (net.Conn, error) {
	c, _ := net.Pipe()
	return c, nil
}

func smallLobby(strict bool) *lobby {
	return &lobby{Listener: pipes{}, size: 4, users: &slots.Pool{Size: 8, Reserve: 4}, strict: func() bool { return strict }}
}

func nextConn(l *lobby) *sharedConn {
	c, _ := l.Accept()
	return c.(*sharedConn)
}

func stillOpen(conns ...*sharedConn) (n int) {
	for _, c := range conns {
		if c.SetDeadline(time.Time{}) == nil {
			n++
		}
	}
	return n
}

func TestConnectionsHaveShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := smallLobby(true)
		elsewhere := nextConn(l)
		elsewhere.source = "another address"
		var all []*sharedConn
		for i, c := range []struct{ user, tag, method string }{
			{"ann", "management", ""},
			{"root", "administrator", ""},
			{"root", "administrator", adminv1.StandbyService_Replicate_FullMethodName},
		} {
			by := caller{user: auth.Identity{Name: c.user, Tags: []string{c.tag}}}
			for range 10 {
				conn := nextConn(l)
				conn.passTo(by.owner(c.method))
				all = append(all, conn)
			}
			for range 20 { // these never log in
				nextConn(l)
			}
			if got := stillOpen(all...); got != 4*(i+1) {
				t.Errorf("%+v: %d connections are open, want 4 for each rank", c, got)
			}
		}
		if stillOpen(elsewhere) == 0 {
			t.Error("the flood has evicted the only connection of another address")
		}
		for _, conn := range all {
			_ = conn.Close()
		}
		if l.users.Used() != 0 {
			t.Errorf("%d places are never given back", l.users.Used())
		}
	})
}

func TestBurstOfConnectionsWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := smallLobby(false)
		for range 20 {
			c := nextConn(l)
			go func() {
				defer c.Close()
				time.Sleep(lobbyGrace / 2)
				c.reach(inFirstLogin)
				time.Sleep(lobbyGrace)
				c.passTo(slots.Owner{Name: "ann"})
				time.Sleep(2 * dialTimeout)
				if stillOpen(c) == 0 {
					t.Error("a client is closed during its call")
				}
			}()
		}
		time.Sleep(time.Minute)
	})
}
