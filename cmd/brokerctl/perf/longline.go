package perf

import (
	"context"
	"net"
	"time"
)

const (
	// The size and number of chunks in flight allow more than any machine sends during the delay.
	longLineRead  = 64 << 10
	longLineParts = 4096
)

// dialLong connects through a relay that delays both directions. The kernel sees a short round
// trip, so its buffers are not tested.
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

// carry copies between sockets with a delay, and then closes the destination.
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
