package frontend

import (
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/test/kit/testfront"
)

// rig is a 0-9-1 connection without a reader. The test plays the reader and the queues.
type rig struct {
	*testfront.VHost
	c *Conn
}

// tester is what testing.TB and rapid.T have in common.
type tester interface {
	testfront.Fataler
	Cleanup(func())
}

func newRig(t tester, nc net.Conn) *rig {
	s, err := New(Options{}, nil, slog.New(slog.DiscardHandler))
	check(err)
	c := s.newConn(transport.NewConn(nc, nil, s.opts.OutboxBytes, &s.io, 1), 1, AMQP.Names())
	c.client = AMQP.NewClient(c)
	r := &rig{testfront.NewVHost(t), c}
	c.Access, c.VHost, c.FrameMax, c.ChannelMax = r.VHost, "/", 131072, 2047
	t.Cleanup(func() { c.Out.Close(flushTimeout) })
	return r
}

// rigChannel is a channel with its only publisher.
type rigChannel struct {
	*Channel
	pub *Publisher
}

func (r *rig) open(id uint16) *rigChannel {
	r.feed(wire.AppendMethod(nil, id, &wire.ChannelOpen{}))
	ch := r.c.listed[len(r.c.listed)-1]
	return &rigChannel{ch, ch.publishers[0]}
}

// feed handles frames as one read.
func (r *rig) feed(frames []byte) {
	r.c.In.Prepend(frames)
	_, err := r.c.client.Parse()
	r.Must(err)
	r.c.client.Flush()
	if n := len(r.c.In.Unread()); n > 0 {
		r.Must(fmt.Errorf("%d bytes left", n))
	}
}

// flushTimeout bounds the wait for an outbox.
const flushTimeout = 30 * time.Second
