package network

import (
	"net"
	"sync"
	"time"
)

// progressConn extends its deadlines while data flows. Raft gives every request the same timeout,
// which is too short for a large batch on a slow network. Here the write deadline counts from the
// last chunk that the socket accepted, and the read deadline allows for the data that may still be
// in the socket's buffer.
type progressConn struct {
	net.Conn

	mu    sync.Mutex
	limit time.Duration // the write timeout as originally set; 0 for none
	both  bool          // limit applies to reads too
	held  int64         // estimated bytes in the socket's buffer at time at
	at    time.Time
}

const (
	// writeChunk is the size of one write to the socket. Less buffered data earns no extra time.
	writeChunk = 256 << 10
	// minRate is the lowest assumed bandwidth in bytes per second, and maxBuffered the largest
	// assumed socket buffer.
	minRate     = 256 << 10
	maxBuffered = 4 << 20
	// maxStall bounds the time without progress. Raft would give a large snapshot hours.
	maxStall = time.Minute
)

// slack records n more written bytes, and returns the time needed to drain the socket's buffer. The
// caller holds mu.
func (c *progressConn) slack(n int) time.Duration {
	now := time.Now()
	c.held = max(c.held-int64(min(now.Sub(c.at), time.Minute)*minRate/time.Second), 0)
	c.held, c.at = min(c.held+int64(n), maxBuffered), now
	if c.held < writeChunk {
		return 0
	}
	return time.Duration(c.held) * time.Second / minRate
}

// begin records a new deadline, and returns it capped at maxStall from now.
func (c *progressConn) begin(t time.Time, both bool) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.limit, c.both = 0, both; !t.IsZero() {
		c.limit = min(time.Until(t), maxStall)
	}
	if c.limit == maxStall {
		return time.Now().Add(c.limit)
	}
	return t
}

// SetDeadline implements net.Conn.
func (c *progressConn) SetDeadline(t time.Time) error {
	return c.Conn.SetDeadline(c.begin(t, true))
}

// SetWriteDeadline implements net.Conn.
func (c *progressConn) SetWriteDeadline(t time.Time) error {
	return c.Conn.SetWriteDeadline(c.begin(t, false))
}

// SetReadDeadline implements net.Conn.
func (c *progressConn) SetReadDeadline(t time.Time) error {
	if !t.IsZero() {
		c.mu.Lock()
		t = t.Add(c.slack(0))
		c.mu.Unlock()
	}
	return c.Conn.SetReadDeadline(t)
}

// Write implements net.Conn.
func (c *progressConn) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		var k int
		k, err = c.Conn.Write(b[n:min(n+writeChunk, len(b))])
		n += k
		c.mu.Lock()
		slack, limit, both := c.slack(k), c.limit, c.both
		c.mu.Unlock()
		switch t := time.Now().Add(limit + slack); {
		case err != nil || slack == 0 && limit < maxStall || limit <= 0:
		case both:
			err = c.Conn.SetDeadline(t)
		default:
			err = c.Conn.SetWriteDeadline(t)
		}
	}
	return n, err
}
