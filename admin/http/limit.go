package http

import (
	"cmp"
	"crypto/tls"
	"net"
	nethttp "net/http"
	"sync"
	"time"
)

const (
	// idleGrace is how long a connection may wait for a request before it can lose its place.
	idleGrace = 250 * time.Millisecond
	// admitPause is the interval between attempts to admit a connection.
	admitPause = 5 * time.Millisecond
)

// connLimit bounds the connections of a server. At the limit a new connection takes the place of
// the one that has been without a request for longest, so idle clients do not keep probes out.
type connLimit struct {
	most int // 0 for maxConnections

	mu sync.Mutex
	// idle maps each connection to the time when it became idle, or zero while it is active.
	idle    map[net.Conn]time.Time
	waiting bool // a connection waits for a place
	closed  bool
}

// track implements net/http.Server.ConnState. The server reports a new connection from its accept
// loop, so it accepts no more while that one waits here.
func (l *connLimit) track(c net.Conn, state nethttp.ConnState) {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn() // its Close does not wait for the client
	}
	if state == nethttp.StateNew {
		for !l.admit(c) {
			time.Sleep(admitPause)
		}
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch _, admitted := l.idle[c]; {
	case !admitted:
	case state == nethttp.StateActive:
		l.idle[c] = time.Time{}
	case state == nethttp.StateIdle:
		l.idle[c] = time.Now()
	default:
		delete(l.idle, c)
	}
}

// admit gives c a place, and reports whether there was one.
func (l *connLimit) admit(c net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.idle) >= cmp.Or(l.most, maxConnections) && !l.closed {
		var oldest net.Conn
		before := time.Now().Add(-idleGrace)
		for other, since := range l.idle {
			if !since.IsZero() && since.Before(before) {
				oldest, before = other, since
			}
		}
		if oldest == nil {
			l.waiting = true
			return false
		}
		delete(l.idle, oldest)
		_ = oldest.Close() // its client may have closed it, too
	}
	l.idle[c], l.waiting = time.Now(), false
	return true
}

// crowded reports whether a connection waits for a place.
func (l *connLimit) crowded() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.waiting
}

// close releases the accept loop for a shutdown.
func (l *connLimit) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
}
