package frontend

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestReconnectWithExclusiveQueue loses connections and declares their exclusive queue again at
// once.
func TestReconnectWithExclusiveQueue(t *testing.T) {
	s := startServer(t, Options{})
	for range 20 {
		c := s.OpenChannel()
		c.Send(1, &wire.QueueDeclare{Queue: "mine", Exclusive: true})
		testfront.Expect[*wire.QueueDeclareOk](c, 1)
		_ = c.Conn.Close()
		testwait.Until(t, "noticed", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return len(s.ending) > 0 || len(s.conns) == 0
		})
	}
	c := s.OpenChannel()
	c.Send(1, &wire.QueueDeclare{Queue: "mine", Exclusive: true})
	testfront.Expect[*wire.QueueDeclareOk](c, 1)
	other := s.OpenChannel()
	other.Send(1, &wire.QueueDeclare{Queue: "mine", Passive: true})
	if m := testfront.Expect[*wire.ChannelClose](other, 1); m.ReplyCode != wire.ResourceLocked {
		t.Errorf("got %s", m.ReplyText)
	}
}

func TestAlarm(t *testing.T) {
	s := startServer(t, Options{})
	publisher, consumer := s.OpenChannel(), s.OpenChannel()
	deaf := s.OpenWith(wire.ConnectionTuneOk{ChannelMax: 10, FrameMax: 4096}, nil)
	deaf.Channel(1)
	publisher.Raw(testfront.Publish(1, "amq.fanout", "", "x")) // before the alarm: of no importance
	publisher.Sync(1)
	s.Blocked("low on memory")
	publisher.Sync(1)
	publisher.Raw(testfront.Publish(1, "amq.fanout", "", "x"))
	if m := testfront.Expect[*wire.ConnectionBlocked](publisher, 0); m.Reason != "low on memory" {
		t.Errorf("reason %q", m.Reason)
	}
	publisher.Send(1, &wire.BasicQos{}) // is not read
	deaf.Raw(testfront.Publish(1, "amq.fanout", "", "x"))
	consumer.Sync(1)
	late := s.OpenChannel() // opened during the alarm
	late.Sync(1)
	late.Raw(testfront.Publish(1, "amq.fanout", "", "x"))
	testfront.Expect[*wire.ConnectionBlocked](late, 0)
	s.Blocked("low on memory & disk") // no second message
	testwait.Until(t, "blocked", func() bool {
		n := 0
		for _, c := range s.Connections() {
			if c.BlockedByNode {
				n++
			}
		}
		return n == 3
	})
	s.Unblocked()
	testfront.Expect[*wire.ConnectionUnblocked](publisher, 0)
	testfront.Expect[*wire.BasicQosOk](publisher, 1)
	testfront.Expect[*wire.ConnectionUnblocked](late, 0)
	deaf.Sync(1)
	publisher.Raw(testfront.Publish(1, "amq.fanout", "", "x"))
	publisher.Sync(1)
}

// A publish behind a method that waits is handled on the channel's goroutine, when the reader is
// back at its socket.
func TestAlarmBehindAMethod(t *testing.T) {
	s := startServer(t, Options{})
	c := s.OpenChannel()
	s.Blocked("low on memory")
	defer s.Unblocked()
	declare := wire.AppendMethod(nil, 1, &wire.QueueDeclare{Exclusive: true, NoWait: true})
	c.Raw(append(declare, testfront.Publish(1, "amq.fanout", "", "x")...))
	testfront.Expect[*wire.ConnectionBlocked](c, 0)
}

// A channel that works off a backlog answers a method only when the publishes before it are in
// their queues, where other channels may look for them.
func TestAnswerFollowsPublishes(t *testing.T) {
	c := startServer(t, Options{}).OpenChannel()
	c.Channel(2)
	more := bytes.Repeat(testfront.Publish(2, "amq.fanout", "", ""), 1000)
	for i := range 20 {
		q := fmt.Sprint("answer follows publishes ", i)
		frames := wire.AppendMethod(nil, 2, &wire.QueueDeclare{Queue: q, Exclusive: true, NoWait: true})
		frames = wire.AppendMethod(append(frames, testfront.Publish(2, "", q, "x")...), 2, &wire.BasicQos{})
		c.Raw(append(frames, more...))
		testfront.Expect[*wire.BasicQosOk](c, 2)
		c.Send(1, &wire.BasicGet{Queue: q, NoAck: true})
		testfront.Expect[*wire.BasicGetOk](c, 1)
		c.Content(1)
	}
}

func TestShutdown(t *testing.T) {
	s := startServer(t, Options{})
	c := s.OpenChannel()
	unfinished := s.Dial()
	unfinished.Raw([]byte(wire.ProtocolHeader))
	testfront.Expect[*wire.ConnectionStart](unfinished, 0)
	done := make(chan error, 1)
	go func() { done <- s.Shutdown(context.Background(), "shutdown") }()
	c.ExpectClose(0, "CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'", 0)
	unfinished.ExpectEnd()
	select {
	case err := <-done:
		t.Fatalf("ended before close-ok: %v", err)
	default:
	}
	c.Send(0, &wire.ConnectionCloseOk{})
	c.ExpectEnd()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if err := s.Listen(context.Background(), AMQP, nil, "127.0.0.1:0"); !errors.Is(err, transport.ErrStopped) {
		t.Errorf("listening again: %v", err)
	}
}

func TestShutdownIsBounded(t *testing.T) {
	s := startServer(t, Options{})
	c := s.OpenChannel() // never answers
	blocked := s.OpenChannel()
	s.Blocked("low on disk")
	blocked.Raw(testfront.Publish(1, "amq.fanout", "", "x"))
	testfront.Expect[*wire.ConnectionBlocked](blocked, 0)
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if err := s.Shutdown(ctx, "shutdown"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
	for _, c := range []*testfront.Client{c, blocked} {
		testfront.Expect[*wire.ConnectionClose](c, 0)
		c.ExpectEnd()
	}
}

func TestCloseConnections(t *testing.T) {
	s := startServer(t, Options{})
	named := append(wire.Table{{Name: "connection_name", Value: wire.String("reporting")}}, testfront.AllCapabilities...)
	one := s.OpenWith(wire.ConnectionTuneOk{ChannelMax: 10, FrameMax: 4096, Heartbeat: 60}, named)
	one.Channel(1)
	two := s.OpenChannel()
	n := s.CloseConnections(errors.New("vhost 'v' is deleted"), func(c Connection) bool {
		return c.Name == "reporting" && c.User == "guest" && c.VHost == "/" && c.Channels == 1 && c.FrameMax == 4096 &&
			c.Heartbeat == time.Minute && strings.HasPrefix(c.Peer, "127.0.0.1:")
	})
	if n != 1 {
		t.Errorf("%d connections, want 1", n)
	}
	one.ExpectClose(0, "CONNECTION_FORCED - vhost 'v' is deleted", 0)
	two.Sync(1)
}

func TestOptionsOutOfRange(t *testing.T) {
	for _, o := range []Options{
		{MaxMessageSize: 1 << 30}, {MaxConnections: -1},
	} {
		if _, err := New(o, nil, nil); err == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
}
