package frontend

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestBrokenConnectionTakesNothing reserves room on a connection that cannot be written to any
// more: a message without acknowledgement would be lost there.
func TestBrokenConnectionTakesNothing(t *testing.T) {
	s := &testfront.Recorder{Err: errors.New("broken pipe")}
	r := newRig(t, s)
	d := r.open(1).Deliveries
	testwait.Until(t, "broken", r.c.Out.Broken)
	testwait.Until(t, "idle", r.c.Out.HasRoom)
	for _, noAck := range []bool{false, true} {
		c := &Consumer{handle: &testfront.TakingQueue{}, del: d, announced: true}
		c.Consumer = queue.Consumer{NoAck: noAck, Receiver: c}
		if n := c.Reserve(&c.Consumer, 10); n != 0 {
			t.Errorf("no-ack %v: room for %d messages", noAck, n)
		}
	}
}

// TestHalfClosedReader has a client that asks for more than it reads and then closes its sending
// side: the connection must end.
func TestHalfClosedReader(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	s := startServer(t, Options{OutboxBytes: 4096, CloseTimeout: 50 * time.Millisecond,
		TCP: transport.TCPOptions{SendBuffer: 4096}})
	c := s.OpenChannel()
	check(c.Conn.(*net.TCPConn).SetReadBuffer(4096))
	c.Send(1, &wire.QueueDeclare{Exclusive: true})
	name := testfront.Expect[*wire.QueueDeclareOk](c, 1).Queue
	for range 200 {
		c.Raw(testfront.Publish(1, "", name, strings.Repeat("x", 100_000)))
	}
	c.Sync(1)
	c.Send(1, &wire.BasicConsume{Queue: name, NoAck: true})
	conns := s.Connections()
	testwait.Until(t, "full", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		for conn := range s.conns {
			return !conn.Out.HasRoom()
		}
		return false
	})
	c.Send(1, &wire.BasicQos{}) // the answer has to wait
	check(c.Conn.(*net.TCPConn).CloseWrite())
	testwait.Until(t, "ended", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.conns) == 0
	})
	if len(conns) != 1 {
		t.Errorf("%d connections", len(conns))
	}
	_, _ = io.Copy(io.Discard, c.Conn)
}
