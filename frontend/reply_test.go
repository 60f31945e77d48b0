package frontend

import (
	"fmt"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/test/kit/testfront"
)

// requester is a client with a reply consumer "t" on channel 1. It returns the name that its
// requests have as reply-to.
func (s *testServer) requester() (c *testfront.Client, name string) {
	s.T.Helper()
	c = s.OpenChannel()
	c.Send(1, &wire.BasicConsume{Queue: ReplyQueue, ConsumerTag: "t", NoAck: true})
	testfront.Expect[*wire.BasicConsumeOk](c, 1)
	return c, request(c)
}

// request sends a request and returns its reply-to.
func request(c *testfront.Client) string {
	c.T.Helper()
	c.Send(1, &wire.QueueDeclare{Exclusive: true})
	q := testfront.Expect[*wire.QueueDeclareOk](c, 1).Queue
	c.Raw(testfront.PublishWith(1, "", q, "request", false, wire.Properties{CorrelationID: "c1", ReplyTo: ReplyQueue}))
	c.Send(1, &wire.BasicGet{Queue: q, NoAck: true})
	testfront.Expect[*wire.BasicGetOk](c, 1)
	p, body := c.Content(1)
	if !strings.HasPrefix(p.ReplyTo, replyPrefix) || p.CorrelationID != "c1" || body != "request" {
		c.T.Fatalf("request came as %+v %q", p, body)
	}
	return p.ReplyTo
}

func expectReply(c *testfront.Client, name, body string, tag uint64) {
	c.T.Helper()
	m := testfront.Expect[*wire.BasicDeliver](c, 1)
	p, got := c.Content(1)
	if m.ConsumerTag != "t" || m.DeliveryTag != tag || m.Exchange != "" || m.RoutingKey != name || m.Redelivered ||
		got != body || p.CorrelationID != "c1" {
		c.T.Fatalf("got %+v %+v %.40q", m, p, got)
	}
}

func TestReplies(t *testing.T) {
	s := startServer(t, Options{})
	a, name := s.requester()
	b := s.OpenChannel()
	b.Send(1, &wire.ConfirmSelect{})
	testfront.Expect[*wire.ConfirmSelectOk](b, 1)
	reply := wire.Properties{CorrelationID: "c1"}
	large := strings.Repeat("large ", 50_000)
	for i, body := range []string{"answer", "", large, strings.Repeat("m", transport.ShareBody)} {
		b.Raw(testfront.PublishWith(1, "", name, body, true, reply))
		testfront.Expect[*wire.BasicAck](b, 1)
		expectReply(a, name, body, uint64(i+2)) // basic.get had the first tag
	}
	// By a carbon copy, to several, and in a transaction.
	other, second := s.requester()
	both := wire.Properties{CorrelationID: "c1", Headers: wire.Table{{Name: "CC", Value: strings1(name, second, second)}}}
	b.Raw(testfront.PublishWith(1, "", name, "to both", true, both))
	testfront.Expect[*wire.BasicAck](b, 1)
	expectReply(a, name, "to both", 6)
	expectReply(other, name, "to both", 2)
	b.Channel(2)
	b.Send(2, &wire.TxSelect{})
	testfront.Expect[*wire.TxSelectOk](b, 2)
	b.Raw(testfront.PublishWith(2, "", name, "committed", true, reply))
	b.Send(2, &wire.TxCommit{})
	testfront.Expect[*wire.TxCommitOk](b, 2)
	expectReply(a, name, "committed", 7)
	// To oneself.
	a.Raw(testfront.PublishWith(1, "", name, "self", true, reply))
	expectReply(a, name, "self", 8)
	a.Sync(1)
	b.Sync(1)
}

func TestReplyConsumerEnds(t *testing.T) {
	for what, end := range map[string]func(c *testfront.Client){
		"cancel": func(c *testfront.Client) {
			c.Send(1, &wire.BasicCancel{ConsumerTag: "t"})
			testfront.Expect[*wire.BasicCancelOk](c, 1)
		},
		"channel.close": func(c *testfront.Client) {
			c.Send(1, &wire.ChannelClose{})
			testfront.Expect[*wire.ChannelCloseOk](c, 1)
		},
		"channel error": func(c *testfront.Client) {
			c.Send(1, &wire.BasicAck{DeliveryTag: 9})
			testfront.Expect[*wire.ChannelClose](c, 1)
		},
		"connection.close": func(c *testfront.Client) {
			c.Send(0, &wire.ConnectionClose{})
			testfront.Expect[*wire.ConnectionCloseOk](c, 0)
		},
	} {
		t.Run(what, func(t *testing.T) {
			s := startServer(t, Options{})
			a, name := s.requester()
			b := s.OpenChannel()
			b.Send(1, &wire.QueueDeclare{Queue: name, Passive: true})
			if ok := testfront.Expect[*wire.QueueDeclareOk](b, 1); ok.Queue != name || ok.ConsumerCount != 1 || ok.MessageCount != 0 {
				t.Fatalf("got %+v", ok)
			}
			end(a)
			if n := len(s.replies.byName); n != 0 {
				t.Errorf("%d reply consumers are left", n)
			}
			b.Raw(testfront.PublishWith(1, "", name, "late", true, wire.Properties{}))
			if r := testfront.Expect[*wire.BasicReturn](b, 1); r.ReplyText != "NO_ROUTE" || r.RoutingKey != name {
				t.Errorf("returned as %+v", r)
			}
			b.Content(1)
			b.Send(1, &wire.QueueDeclare{Queue: name})
			b.ExpectClose(1, fmt.Sprintf("NOT_FOUND - no queue '%s' in vhost '/'", name), wire.KeyQueueDeclare)
		})
	}
}

// TestReplyNamesAreNotReused consumes, cancels and consumes again, and publishes the same request
// each time.
func TestReplyNamesAreNotReused(t *testing.T) {
	s := startServer(t, Options{})
	a, first := s.requester()
	a.Send(1, &wire.BasicCancel{ConsumerTag: "t"})
	testfront.Expect[*wire.BasicCancelOk](a, 1)
	a.Send(1, &wire.BasicConsume{Queue: ReplyQueue, NoAck: true})
	if tag := testfront.Expect[*wire.BasicConsumeOk](a, 1).ConsumerTag; !strings.HasPrefix(tag, "amq.ctag-") {
		t.Errorf("consumer tag %q", tag)
	}
	if second := request(a); second == first {
		t.Error("the name of a cancelled consumer is used again")
	}
}

func TestReplyErrors(t *testing.T) {
	const none = replyPrefix + "bm9uZQ.none"
	consume := func(tag string, noAck bool) func(*testfront.Client) {
		return func(c *testfront.Client) {
			c.Send(1, &wire.BasicConsume{Queue: ReplyQueue, ConsumerTag: tag, NoAck: noAck, NoWait: true})
		}
	}
	for _, tc := range []struct {
		what   string
		do     []func(*testfront.Client)
		text   string
		method wire.MethodKey
	}{
		{"with acknowledgements", []func(*testfront.Client){consume("t", false)},
			"PRECONDITION_FAILED - reply consumer cannot acknowledge", wire.KeyBasicConsume},
		{"second consumer", []func(*testfront.Client){consume("t", true), consume("u", true)},
			"PRECONDITION_FAILED - reply consumer already set", wire.KeyBasicConsume},
		{"no consumer", []func(*testfront.Client){func(c *testfront.Client) {
			c.Raw(testfront.PublishWith(1, "amq.direct", "x", "r", false, wire.Properties{ReplyTo: ReplyQueue, Expiration: "no"}))
		}}, "PRECONDITION_FAILED - fast reply consumer does not exist", wire.KeyBasicPublish},
		{"cancelled consumer, properties seen before", []func(*testfront.Client){consume("t", true), func(c *testfront.Client) {
			m := testfront.PublishWith(1, "amq.direct", "x", "r", false, wire.Properties{ReplyTo: ReplyQueue})
			c.Raw(m)
			c.Send(1, &wire.BasicCancel{ConsumerTag: "t", NoWait: true})
			c.Raw(m)
		}}, "PRECONDITION_FAILED - fast reply consumer does not exist", wire.KeyBasicPublish},
		{"get", []func(*testfront.Client){func(c *testfront.Client) { c.Send(1, &wire.BasicGet{Queue: ReplyQueue}) }},
			"NOT_FOUND - no queue 'amq.rabbitmq.reply-to' in vhost '/'", wire.KeyBasicGet},
		{"bind", []func(*testfront.Client){func(c *testfront.Client) { c.Send(1, &wire.QueueBind{Queue: ReplyQueue, Exchange: "amq.direct"}) }},
			"NOT_FOUND - no queue 'amq.rabbitmq.reply-to' in vhost '/'", wire.KeyQueueBind},
		{"declare a made-up name", []func(*testfront.Client){func(c *testfront.Client) { c.Send(1, &wire.QueueDeclare{Queue: none}) }},
			"NOT_FOUND - no queue '" + none + "' in vhost '/'", wire.KeyQueueDeclare},
	} {
		t.Run(tc.what, func(t *testing.T) {
			c := startServer(t, Options{}).OpenChannel()
			for _, do := range tc.do {
				do(c)
			}
			c.ExpectClose(1, tc.text, tc.method)
		})
	}
	c := startServer(t, Options{}).OpenChannel()
	for _, passive := range []bool{true, false} {
		c.Send(1, &wire.QueueDeclare{Queue: ReplyQueue, Passive: passive})
		if ok := testfront.Expect[*wire.QueueDeclareOk](c, 1); ok.Queue != ReplyQueue || ok.ConsumerCount != 1 {
			t.Errorf("passive %v: %+v", passive, ok)
		}
	}
	consume("t", true)(c)
	c.Send(1, &wire.BasicConsume{Queue: ReplyQueue, ConsumerTag: "t"})
	c.ExpectClose(1, "PRECONDITION_FAILED - reply consumer cannot acknowledge", wire.KeyBasicConsume)
	c.Send(1, &wire.ChannelCloseOk{})
	c.Channel(1)
	consume("t", true)(c)
	c.Send(1, &wire.QueueDeclare{Exclusive: true})
	q := testfront.Expect[*wire.QueueDeclareOk](c, 1).Queue
	c.Send(1, &wire.BasicConsume{Queue: q, ConsumerTag: "t"})
	c.ExpectClose(0, "NOT_ALLOWED - attempt to reuse consumer tag 't'", wire.KeyBasicConsume)
}

// stalled is a socket that does not take anything until it is opened.
type stalled struct {
	testfront.Sink
	open chan struct{}
}

func (s *stalled) Write(b []byte) (int, error) {
	<-s.open
	return s.Sink.Write(b)
}

// TestRepliesToSlowRequester publishes replies to a client that does not read: they must not pile
// up.
func TestRepliesToSlowRequester(t *testing.T) {
	s := &stalled{open: make(chan struct{})}
	r := newRig(t, s)
	defer close(s.open)
	a, b := r.open(1), r.open(2)
	check(a.Deliveries.ConsumeReplies(Subscription{Tag: "t", NoAck: true}))
	body := strings.Repeat("x", 100_000)
	for range (2*transport.MaxOwed + r.c.opts.OutboxBytes) / len(body) {
		r.feed(testfront.PublishWith(2, "", a.Deliveries.reply.name, body, false, wire.Properties{}))
	}
	pending := testfront.InspectOutbox(r.c.Out).Pending
	if limit := r.c.opts.OutboxBytes + transport.MaxOwed; pending < limit || pending > limit+2*len(body) {
		t.Errorf("%d bytes of replies wait, want about %d", pending, limit)
	}
	if n := b.pub.c.flow.inFlight; n != 0 {
		t.Errorf("%d bytes in flight", n)
	}
}

// TestReplyToKeepsProperties puts another reply-to into every combination of properties in front of
// it.
func TestReplyToKeepsProperties(t *testing.T) {
	whole := wire.Properties{ContentType: "ct", ContentEncoding: "ce", Headers: wire.Table{{Name: "h", Value: wire.String("v")}},
		DeliveryMode: 2, Priority: 3, CorrelationID: "c", Expiration: "7", MessageID: "m", Timestamp: 5, Type: "t", UserID: "u",
		AppID: "a", ClusterID: "cl"}
	front := []wire.PropertyFlag{wire.FlagContentType, wire.FlagContentEncoding, wire.FlagHeaders, wire.FlagDeliveryMode,
		wire.FlagPriority, wire.FlagCorrelationID}
	for mask := range 1 << len(front) {
		p := whole
		for i, f := range front {
			if mask&(1<<i) != 0 {
				p.Clear(f)
			}
		}
		p.ReplyTo = ReplyQueue
		raw := p.Append(nil)
		var view wire.PropertyView
		check(wire.ScanProperties(raw, &view))
		got := withReplyTo(raw, &view, "other")
		p.ReplyTo = "other"
		if want := p.Append(nil); string(got) != string(want) {
			t.Fatalf("mask %b:\ngot  %q\nwant %q", mask, got, want)
		}
	}
}
