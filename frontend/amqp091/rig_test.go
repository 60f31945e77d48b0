package amqp091

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/test/kit/testfront"
)

// rig is a connection whose reader is stopped. The test plays the reader and the queues.
type rig struct {
	*testfront.VHost
	c *conn
}

// stoppedClient keeps the reader in the handshake until the connection ends.
type stoppedClient struct {
	frontend.Client
	c *frontend.Conn
}

func (s stoppedClient) Handshake() error {
	<-s.c.Ending()
	return s.c.Cause()
}

func newRig(t testing.TB, nc net.Conn) *rig {
	s, err := frontend.New(frontend.Options{}, nil, slog.New(slog.DiscardHandler))
	check(err)
	r := &rig{VHost: testfront.NewVHost(t)}
	s.ServeConn(observed{protocol, func(c *conn) frontend.Client {
		c.Access, c.VHost, c.FrameMax, c.ChannelMax = r.VHost, "/", 131072, 2047
		c.caps.consumerCancelNotify = true
		r.c = c
		return stoppedClient{c, c.Conn}
	}}, nil, nc)
	t.Cleanup(func() { check(s.Shutdown(context.Background(), "end of test")) })
	return r
}

func (r *rig) open(id uint16) *channel {
	r.feed(wire.AppendMethod(nil, id, &wire.ChannelOpen{}))
	return r.c.channels[id]
}

// consume starts a consumer on ch and returns it as its queue sees it.
func (r *rig) consume(ch *channel, tag string, noAck bool) *queue.Consumer {
	q := &testfront.TakingQueue{}
	r.Queue("q", q)
	r.Must(ch.del.Consume("q", frontend.Subscription{Tag: tag, NoAck: noAck}))
	return q.Consumer
}

// piece returns n messages with the given body.
func piece(body string, n int) []queue.Piece {
	var b block.Block
	for range n {
		b.Append(&block.Record{RoutingKey: []byte("q"), Properties: []byte{0, 0}, Body: []byte(body)})
	}
	return []queue.Piece{{Records: b.Records, Tail: b.Tail, Count: n, Bytes: b.Size()}}
}

// feed handles frames as one read.
func (r *rig) feed(frames []byte) {
	r.c.In.Prepend(frames)
	_, err := r.c.Parse()
	r.Must(err)
	r.c.Flush()
	if n := len(r.c.In.Unread()); n > 0 {
		r.Must(fmt.Errorf("%d bytes left", n))
	}
}

// flushTimeout bounds the wait for an outbox.
const flushTimeout = 30 * time.Second
