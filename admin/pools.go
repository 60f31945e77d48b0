package admin

import (
	"net"
	"net/netip"
	"sync"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/internal/slots"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// The pools of a Server. One user alone gets half of each; see package slots.
const (
	maxConns, reservedConns     = 512, 32 // on TCP
	maxStreams, reservedStreams = 128, 64 // open at a time, on all listeners
)

// owner returns whose share a call uses.
func (c *caller) owner(method string) slots.Owner {
	switch {
	case c.local:
		return slots.Owner{Rank: slots.Cluster}
	case !c.has(administrator):
		return slots.Owner{Name: c.user.Key()}
	case method == adminv1.StandbyService_Replicate_FullMethodName:
		return slots.Owner{Name: c.user.Key(), Rank: slots.Cluster}
	}
	return slots.Owner{Name: c.user.Key(), Rank: slots.Operator}
}

// sharedListener closes the connections of an address that has used up its share.
type sharedListener struct {
	net.Listener
	pool *slots.Pool
}

func (l sharedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		from, _ := netip.ParseAddrPort(c.RemoteAddr().String()) // a TCP listener has written it
		// A connection has the highest rank until its login, because it may be that of a standby.
		if place := l.pool.TryTake(slots.Owner{Name: auth.Source(from.Addr()), Rank: slots.Cluster}); place != nil {
			return &sharedConn{Conn: c, pool: l.pool, place: place}, nil
		}
		_ = c.Close() // nothing was written
	}
}

// sharedConn holds a place in a pool until it is closed.
type sharedConn struct {
	net.Conn
	pool *slots.Pool

	mu    sync.Mutex
	place *slots.Claim
	final bool // place no longer belongs to the address
}

// passTo counts the connection against the first user who logs in on it, so that users at one
// address do not keep each other out. It reports whether the connection may stay.
func (c *sharedConn) passTo(user slots.Owner) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.final {
		c.final = true
		c.place.Release()
		c.place = c.pool.TryTake(user)
	}
	return c.place != nil
}

func (c *sharedConn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.final = true
	c.place.Release()
	return c.Conn.Close()
}
