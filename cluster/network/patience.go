package network

import (
	"net"
	"sync"
	"time"
)

// patient is a connection whose deadlines follow what gets on: Raft gives each message the same time, and with many entries in one a slow line takes
// longer than that. While a message is written its deadline counts from the last part that the socket has taken, and an answer has as much more time as
// the line may need for what the socket holds.
type patient struct {
	net.Conn

	mu    sync.Mutex
	limit time.Duration // how far the deadline for writing was away when it was set; 0: there is none
	both  bool          // it is one for reading as well
	held  int64         // bytes that the socket may have held at the time at
	at    time.Time
}

const (
	// patientPart is how many bytes the socket is given at a time. Less than that gets no more time.
	patientPart = 256 << 10
	// patientRate is the bytes in a second that a line carries at least, and patientHeld what a socket holds at most.
	patientRate = 256 << 10
	patientHeld = 4 << 20
	// patientLongest bounds the time without progress. Raft would give a large snapshot hours.
	patientLongest = time.Minute
)

// slack notes that the socket was given n more bytes, and returns the time for what it may hold now. mu is held.
func (c *patient) slack(n int) time.Duration {
	now := time.Now()
	c.held = max(c.held-int64(min(now.Sub(c.at), time.Minute)*patientRate/time.Second), 0)
	c.held, c.at = min(c.held+int64(n), patientHeld), now
	if c.held < patientPart {
		return 0
	}
	return time.Duration(c.held) * time.Second / patientRate
}

// begin notes a new deadline, and returns it within patientLongest.
func (c *patient) begin(t time.Time, both bool) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.limit, c.both = 0, both; !t.IsZero() {
		c.limit = min(time.Until(t), patientLongest)
	}
	if c.limit == patientLongest {
		return time.Now().Add(c.limit)
	}
	return t
}

// SetDeadline implements net.Conn.
func (c *patient) SetDeadline(t time.Time) error {
	return c.Conn.SetDeadline(c.begin(t, true))
}

// SetWriteDeadline implements net.Conn.
func (c *patient) SetWriteDeadline(t time.Time) error {
	return c.Conn.SetWriteDeadline(c.begin(t, false))
}

// SetReadDeadline implements net.Conn.
func (c *patient) SetReadDeadline(t time.Time) error {
	if !t.IsZero() {
		c.mu.Lock()
		t = t.Add(c.slack(0))
		c.mu.Unlock()
	}
	return c.Conn.SetReadDeadline(t)
}

// Write implements net.Conn.
func (c *patient) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		var k int
		k, err = c.Conn.Write(b[n:min(n+patientPart, len(b))])
		n += k
		c.mu.Lock()
		slack, limit, both := c.slack(k), c.limit, c.both
		c.mu.Unlock()
		switch t := time.Now().Add(limit + slack); {
		case err != nil || slack == 0 && limit < patientLongest || limit <= 0:
		case both:
			err = c.Conn.SetDeadline(t)
		default:
			err = c.Conn.SetWriteDeadline(t)
		}
	}
	return n, err
}
