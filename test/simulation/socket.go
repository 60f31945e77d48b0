package simulation

import (
	"context"
	"net"
	"time"

	"github.com/brokerd/brokerd/test/kit/memnet"
)

// socket is a client's connection. It has no deadlines, so a broker that never answers is noticed.
type socket struct {
	net.Conn
	ctx    context.Context // ends with the socket
	cancel context.CancelFunc
}

func newSocket(ctx context.Context, nc net.Conn) *socket {
	memnet.Unbound(nc)
	s := &socket{Conn: nc}
	s.ctx, s.cancel = context.WithCancel(ctx)
	context.AfterFunc(s.ctx, func() { _ = nc.Close() })
	return s
}

func (*socket) SetDeadline(time.Time) error      { return nil }
func (*socket) SetReadDeadline(time.Time) error  { return nil }
func (*socket) SetWriteDeadline(time.Time) error { return nil }

// pause waits, and reports whether ctx is still alive.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
