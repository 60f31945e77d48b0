package network

import (
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"
)

const (
	// stallTimeout is how long a Raft request may make no progress although its sender is not
	// silent.
	stallTimeout = 2 * raftTimeout
	// A read asks the failure detector every stallStep within a request, and every idleStep between
	// two.
	stallStep = 100 * time.Millisecond
	idleStep  = time.Minute
)

// inbound is an accepted Raft connection. Raft reads it without a deadline, and reads a snapshot on
// its main goroutine: while that waits, the member can neither vote nor follow another leader.
// One goroutine at a time uses it.
type inbound struct {
	net.Conn
	silent  func() bool // the verdict of the failure detector on the sender
	pending atomic.Bool // a request has begun and is not answered yet
	err     error       // sticky, because Raft tries to drain a failed snapshot
}

// Read fails when the sender is silent, or a request has stalled. It counts steps instead of
// reading the clock, so that a pause of this process does not count against the sender.
func (c *inbound) Read(b []byte) (int, error) {
	for waited := time.Duration(0); c.err == nil; {
		step := idleStep
		if c.pending.Load() { // another goroutine may answer meanwhile; see serveAhead
			step = stallStep
		}
		waited += step
		n, err := readBy(c.Conn, b, time.Now().Add(step))
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			c.pending.Store(true)
			return n, err
		}
		if c.silent() || (c.pending.Load() && waited >= stallTimeout) {
			c.err = err
		}
	}
	return 0, c.err
}

// Write sends an answer.
func (c *inbound) Write(b []byte) (int, error) {
	c.pending.Store(false)
	return c.Conn.Write(b)
}

func readBy(c net.Conn, b []byte, deadline time.Time) (int, error) {
	if err := c.SetReadDeadline(deadline); err != nil {
		return 0, err
	}
	return c.Read(b)
}

// readFullWithin fills b, and leaves c without a read deadline.
func readFullWithin(c net.Conn, b []byte, limit time.Duration) error {
	if err := c.SetReadDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	if _, err := io.ReadFull(c, b); err != nil {
		return err
	}
	return c.SetReadDeadline(time.Time{})
}
