package perf

import (
	"context"
	"net"
	"time"
)

const (
	// longLineRead is how much a long line takes in at a time, and longLineParts how many parts are under way at most: more than any
	// machine sends in the time that a line takes.
	longLineRead  = 64 << 10
	longLineParts = 4096
)

// dialLong connects to address by a line that keeps all that goes over it back for delay, each way. The kernel sees a short one: its
// buffers are not put to the test.
func dialLong(ctx context.Context, d *net.Dialer, address string, delay time.Duration) (net.Conn, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer l.Close()
	near, err := d.DialContext(ctx, "tcp", l.Addr().String())
	if err != nil {
		return nil, err
	}
	relay, err := l.Accept()
	if err != nil {
		near.Close()
		return nil, err
	}
	far, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		near.Close()
		relay.Close()
		return nil, err
	}
	// Both end when one of the sockets at the ends is closed.
	go carry(far, relay, delay)
	go carry(relay, far, delay)
	return near, nil
}

// carry writes to one socket what it reads from the other, later, and closes the first at the end.
func carry(to, from net.Conn, delay time.Duration) {
	type part struct {
		data []byte
		due  time.Time
	}
	parts := make(chan part, longLineParts)
	go func() {
		defer close(parts)
		for {
			buf := make([]byte, longLineRead)
			n, err := from.Read(buf)
			if n > 0 {
				parts <- part{buf[:n], time.Now().Add(delay)}
			}
			if err != nil {
				return
			}
		}
	}()
	defer to.Close()
	for p := range parts {
		time.Sleep(time.Until(p.due))
		if _, err := to.Write(p.data); err != nil {
			from.Close()
			for range parts { // until the reader has seen it
			}
			return
		}
	}
}
