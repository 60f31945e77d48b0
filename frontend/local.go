package frontend

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
)

// Message is a message that an operator publishes.
type Message struct {
	Exchange, RoutingKey string // at most 255 bytes each
	Properties           wire.Properties
	Body                 []byte
}

// ErrBlocked is returned by Publish during an alarm.
var ErrBlocked = errors.New("publishers are blocked")

// Publish publishes a message in the name of user as if a client did, with all its checks, and waits for the confirm or until ctx
// ends. routed says whether any queue gets it, confirmed whether all of them took it. Errors are those that close a client's
// channel, ErrBlocked, and that of ctx, after which the message may still be taken.
func (s *Server) Publish(ctx context.Context, access Access, user *cluster.User, vhost string, m Message) (routed, confirmed bool, err error) {
	if s.alarm.Load() != nil {
		return false, false, ErrBlocked
	}
	c := newConn(s, noSocket{}, s.nextID.Add(1), nil)
	c.user, c.vhost, c.access = user, vhost, access
	c.frameMax = s.opts.FrameMax
	ch := newChannel(c, 1)
	ch.pub, ch.del = newPublisher(c, ch), newDeliveries(c, ch)
	ch.state = channelOpen
	defer c.out.close(0)
	defer ch.pub.abort()
	ch.pub.selectConfirm()
	done := make(chan bool, 1)
	ch.pub.complete = func(b *queue.Batch) { done <- len(b.Refused()) == 0 }

	frame := wire.AppendMethod(nil, ch.id, &wire.BasicPublish{Exchange: m.Exchange, RoutingKey: m.RoutingKey, Mandatory: true})
	frame = wire.AppendContentHeader(frame, ch.id, basicClass, uint64(len(m.Body)), m.Properties.Append(nil))
	for len(frame) > 0 {
		f, n, err := wire.ParseFrame(frame, 0)
		if err == nil {
			_, err = ch.frame(f)
		}
		if err != nil {
			return false, false, err
		}
		frame = frame[n:]
	}
	if len(m.Body) > 0 {
		if err := ch.body(m.Body); err != nil {
			return false, false, err
		}
	}
	ch.pub.flush(false)
	routed = ch.pub.figures.returned.Load() == 0
	defer func() {
		t := Traffic{Counts: Counts{Published: 1}}
		if confirmed {
			t.Confirmed = 1
		}
		if !routed {
			t.Dropped = 1
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.keepTraffic(vhost, t)
	}()
	select {
	case confirmed = <-done:
		return routed, confirmed, nil
	case <-ctx.Done():
		return routed, false, ctx.Err()
	}
}

// noSocket is the socket of a client that is not there.
type noSocket struct{}

type noAddr struct{}

func (noAddr) Network() string { return "admin" }
func (noAddr) String() string  { return "admin" }

func (noSocket) Read([]byte) (int, error)         { return 0, net.ErrClosed }
func (noSocket) Write(b []byte) (int, error)      { return len(b), nil }
func (noSocket) Close() error                     { return nil }
func (noSocket) LocalAddr() net.Addr              { return noAddr{} }
func (noSocket) RemoteAddr() net.Addr             { return noAddr{} }
func (noSocket) SetDeadline(time.Time) error      { return nil }
func (noSocket) SetReadDeadline(time.Time) error  { return nil }
func (noSocket) SetWriteDeadline(time.Time) error { return nil }
