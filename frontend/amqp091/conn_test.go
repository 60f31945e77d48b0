package amqp091

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestWaitingChannel has one channel wait for the cluster while others go on and its own frames are
// kept in order.
func TestWaitingChannel(t *testing.T) {
	s := startServer(t, frontend.Options{})
	c := s.OpenChannel()
	c.Channel(2)
	c.Send(1, &wire.QueueDeclare{Queue: "slow"})
	<-s.gate.waits
	// Frames behind the waiting method: handled later, in order, a message and an own error among
	// them.
	c.Send(1, &wire.QueueDeclare{Exclusive: true})
	c.Raw(testfront.Publish(1, "amq.fanout", "", "body"))
	c.Send(1, &wire.ConfirmSelect{})
	c.Raw(testfront.Publish(1, "amq.fanout", "", "body"))
	c.Send(1, &wire.BasicQos{})
	c.Send(1, &wire.ChannelClose{ReplyCode: 200})
	c.Send(1, &wire.ChannelOpen{})
	c.Send(1, &wire.QueueDeclare{Queue: "missing", Passive: true})
	c.Send(1, &wire.BasicQos{}) // ignored
	c.Sync(2)                   // while channel 1 waits
	close(s.gate.open)
	if m := testfront.Expect[*wire.QueueDeclareOk](c, 1); m.Queue != "slow" {
		t.Errorf("declared %q", m.Queue)
	}
	testfront.Expect[*wire.QueueDeclareOk](c, 1)
	testfront.Expect[*wire.ConfirmSelectOk](c, 1)
	for seen := 0; seen < 3; seen++ {
		f, err := c.Frame()
		if err != nil {
			t.Fatal(err)
		}
		switch key, _ := wire.ParseMethodKey(f.Payload); key {
		case wire.KeyBasicQosOk:
		case wire.KeyBasicAck: // comes when the message is taken, or not at all if the channel closes before
			seen--
		case wire.KeyChannelCloseOk:
			seen = 1
		case wire.KeyChannelOpenOk:
			seen = 3
		default:
			t.Fatalf("got %v", key)
		}
	}
	c.ExpectClose(1, noMissing, wire.KeyQueueDeclare)
	c.Sync(2)
}

// TestBacklogLimit sends more to a waiting channel than is kept. Nothing may be lost.
func TestBacklogLimit(t *testing.T) {
	s := startServer(t, frontend.Options{})
	c := s.OpenChannel()
	c.Send(1, &wire.QueueDeclare{Queue: "ordinary", Exclusive: true})
	testfront.Expect[*wire.QueueDeclareOk](c, 1)
	c.Send(1, &wire.QueueDeclare{Queue: "slow"})
	<-s.gate.waits
	const messages = 60
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		body := string(make([]byte, 100_000))
		for range messages {
			c.Raw(testfront.Publish(1, "", "ordinary", body))
		}
		c.Send(1, &wire.QueueDeclare{Queue: "ordinary", Passive: true})
	}()
	testwait.Until(t, "full", func() bool {
		return s.OpenConnections(func(frontend.Connection) bool { return true })[0].Status().State == frontend.ConnectionFlow
	})
	close(s.gate.open)
	testfront.Expect[*wire.QueueDeclareOk](c, 1)
	if m := testfront.Expect[*wire.QueueDeclareOk](c, 1); m.MessageCount != messages {
		t.Errorf("%d messages, want %d", m.MessageCount, messages)
	}
	<-sent
}

// TestAnswersAreHeldBack asks for much more than the client reads.
func TestAnswersAreHeldBack(t *testing.T) {
	s := startServer(t, frontend.Options{OutboxBytes: 64 << 10})
	c := s.OpenChannel()
	c.Send(1, &wire.QueueDeclare{Exclusive: true})
	name := testfront.Expect[*wire.QueueDeclareOk](c, 1).Queue
	const messages, size = 40, 1 << 20
	for range messages {
		c.Raw(testfront.Publish(1, "", name, string(make([]byte, size))))
	}
	c.Sync(1)
	for range messages {
		c.Send(1, &wire.BasicGet{Queue: name, NoAck: true})
	}
	c.Send(1, &wire.BasicQos{})
	sc := s.latest.Load()
	testwait.Until(t, "full", func() bool { return !sc.Out.HasRoom() })
	answered := int64(s.Stats().Messages[msgstat.GotNoAck]) * size
	if sent, _ := sc.Out.Sent(); answered-int64(sent) > 4<<20 {
		t.Errorf("%d bytes answered, but only %d written", answered, sent)
	}
	got := 0
	for {
		f, err := c.Frame()
		if err != nil {
			t.Fatal(err)
		}
		key, _ := wire.ParseMethodKey(f.Payload)
		if f.Type == wire.FrameBody {
			got += len(f.Payload)
		} else if f.Type == wire.FrameMethod && key == wire.KeyBasicQosOk {
			break
		}
	}
	if got != messages*size {
		t.Errorf("%d bytes, want %d", got, messages*size)
	}
}

func TestExclusiveQueueIsGoneWithCloseOk(t *testing.T) {
	s := startServer(t, frontend.Options{})
	c := s.OpenChannel()
	c.Send(1, &wire.QueueDeclare{Queue: "gone", Exclusive: true, Durable: true})
	testfront.Expect[*wire.QueueDeclareOk](c, 1)
	c.Send(0, &wire.ConnectionClose{ReplyCode: 200, ReplyText: "bye"})
	testfront.Expect[*wire.ConnectionCloseOk](c, 0)
	c = s.OpenChannel()
	c.Send(1, &wire.QueueDeclare{Queue: "gone", Passive: true})
	c.ExpectClose(1, "NOT_FOUND - no queue 'gone' in vhost '/'", wire.KeyQueueDeclare)
}

func TestCloseTimeout(t *testing.T) {
	s := startServer(t, frontend.Options{CloseTimeout: 30 * time.Millisecond})
	c := s.OpenChannel()
	c.Send(1, &wire.ChannelOpen{})
	c.ExpectClose(0, "CHANNEL_ERROR - second 'channel.open' seen", wire.KeyChannelOpen)
	c.ExpectEnd()
	c = s.Open()
	c.Send(0, &wire.ConnectionClose{ReplyCode: 200})
	testfront.Expect[*wire.ConnectionCloseOk](c, 0)
	c.ExpectEnd()
}

// TestChannelFailsFromElsewhere is about errors that are found when no frame of the channel is
// being handled.
func TestChannelFailsFromElsewhere(t *testing.T) {
	s := startServer(t, frontend.Options{})
	c := s.OpenChannel()
	c.Channel(2)
	sc := s.latest.Load()
	// The reader waits for input, so its state may be looked at.
	sc.channels[1].Fail(wire.Errorf(wire.PreconditionFailed, "just so"))
	c.ExpectClose(1, "PRECONDITION_FAILED - just so", 0)
	c.Send(1, &wire.ChannelCloseOk{})
	c.Channel(1)
	c.Sync(1)
	sc.channels[2].Fail(errors.New("unknown to AMQP"))
	c.ExpectClose(0, "INTERNAL_ERROR", 0)
}

// TestQuestionsAreNoWarnings is about the log when a client asks whether something exists.
func TestQuestionsAreNoWarnings(t *testing.T) {
	s := startServer(t, frontend.Options{})
	c := s.Open()
	for i, m := range []wire.Method{&wire.QueueDeclare{Queue: "nobody's", Passive: true}, &wire.QueueBind{Queue: "nobody's"}} {
		channel := uint16(i + 1)
		c.Channel(channel)
		c.Send(channel, m)
		testfront.Expect[*wire.ChannelClose](c, channel)
	}
	var levels []string
	for line := range strings.Lines(s.logs.String()) {
		if strings.Contains(line, "channel closed") {
			levels = append(levels, strings.Fields(line)[1])
		}
	}
	if !slices.Equal(levels, []string{"level=INFO", "level=WARN"}) {
		t.Errorf("closed channels are logged with %q", levels)
	}
}

// TestPublishBehindInvalidAck sends both in one chunk: the channel is closed before the message.
func TestPublishBehindInvalidAck(t *testing.T) {
	r := newRig(t, &testfront.Recorder{})
	q := &testfront.TakingQueue{}
	r.Queue("q", q)
	ch := r.open(1)
	chunk := testfront.Publish(1, "", "q", "before")
	chunk = wire.AppendAck(chunk, 1, 9, false)
	chunk = append(chunk, testfront.Publish(1, "", "q", "behind")...)
	r.feed(chunk)
	ch.wait()
	if q.Messages != 1 || ch.state != channelClosing {
		t.Errorf("%d messages, state %d", q.Messages, ch.state)
	}
}

// TestPublishPermissionChanges takes the permission away between two read chunks, in a transaction,
// too.
func TestPublishPermissionChanges(t *testing.T) {
	for _, tx := range []bool{false, true} {
		r := newRig(t, &testfront.Sink{})
		q := &testfront.TakingQueue{}
		r.Queue("q", q)
		ch := r.open(1)
		if tx {
			ch.pub.SelectTx()
		}
		r.feed(slices.Concat(testfront.Publish(1, "", "q", "1"), testfront.Publish(1, "", "q", "2")))
		if r.Checks != 1 {
			t.Errorf("checked %d times in one chunk", r.Checks)
		}
		r.Denied[""] = true
		r.feed(testfront.Publish(1, "", "q", "3"))
		ch.wait()
		if ch.state != channelClosing {
			t.Errorf("tx %v: published without permission", tx)
		}
	}
}
