package admin

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/internal/slots"
)

const (
	// lobbySize bounds the connections on TCP that have no place in the pool of users.
	lobbySize = 512
	// lobbyGrace is how long a new connection is safe, so that a burst of clients waits and is not
	// closed. Its first login prolongs that to dialTimeout.
	lobbyGrace = 2 * time.Second
	// lobbyPause is the interval between attempts to enter a full lobby.
	lobbyPause = 5 * time.Millisecond
)

// lobby is a listener that holds connections until they count against a user. When it is full, a new
// connection replaces the oldest one of the address that has the most, or waits.
type lobby struct {
	net.Listener
	size   int
	users  *slots.Pool
	strict func() bool // upgrade.HTTPShares is adopted; until then a login makes a connection safe

	mu     sync.Mutex
	conns  []*sharedConn // the oldest first
	closed bool
}

func (l *lobby) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	from, _ := netip.ParseAddrPort(raw.RemoteAddr().String()) // a TCP listener has written it
	c := &sharedConn{Conn: raw, lobby: l, source: auth.Source(from.Addr())}
	for !l.enter(c) {
		time.Sleep(lobbyPause)
	}
	return c, nil
}

// Close also releases an Accept that waits for room.
func (l *lobby) Close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	return l.Listener.Close()
}

// enter reports whether there was room for c.
func (l *lobby) enter(c *sharedConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.conns) >= l.size && !l.closed {
		old := l.dispensable()
		if old == nil {
			return false
		}
		l.remove(old)
		_ = old.Conn.Close() // its client may have closed it, too
	}
	c.entered = time.Now()
	l.conns = append(l.conns, c)
	return true
}

// dispensable returns the connection to evict, or nil. mu is held, as for remove.
func (l *lobby) dispensable() *sharedConn {
	strict, now := l.strict(), time.Now()
	exposed := slices.DeleteFunc(slices.Clone(l.conns), func(c *sharedConn) bool { return c.stage == loggedIn && !strict })
	held, most := make(map[string]int), 0
	for _, c := range exposed {
		held[c.source]++
		most = max(most, held[c.source])
	}
	for _, c := range exposed {
		grace := lobbyGrace
		if c.stage == inFirstLogin {
			grace = dialTimeout
		}
		if held[c.source] == most && now.Sub(c.entered) >= grace {
			return c
		}
	}
	return nil
}

func (l *lobby) remove(c *sharedConn) {
	if i := slices.Index(l.conns, c); i >= 0 {
		l.conns = slices.Delete(l.conns, i, i+1)
	}
	c.stage = leftLobby
}

// connStage is how far a connection has come. It never decreases.
type connStage int

const (
	inFirstLogin connStage = iota + 1
	pastFirstLogin
	loggedIn // beyond the share of its user
	leftLobby
)

// sharedConn is in the lobby or in the pool of users until it is closed.
type sharedConn struct {
	net.Conn
	lobby  *lobby
	source string

	// lobby.mu guards these.
	entered time.Time
	stage   connStage
	place   *slots.Claim
}

func (c *sharedConn) reach(stage connStage) {
	c.lobby.mu.Lock()
	defer c.lobby.mu.Unlock()
	c.stage = max(c.stage, stage)
}

// passTo counts the connection against a user who has logged in on it. Beyond that user's share it
// is served from the lobby, and its next call tries again.
func (c *sharedConn) passTo(user slots.Owner) {
	l := c.lobby
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.stage == leftLobby {
		return
	}
	c.stage = loggedIn
	c.place = l.users.TryTake(user)
	if c.place != nil {
		l.remove(c)
	}
}

func (c *sharedConn) Close() error {
	c.lobby.mu.Lock()
	c.lobby.remove(c)
	c.place.Release()
	c.lobby.mu.Unlock()
	return c.Conn.Close()
}
