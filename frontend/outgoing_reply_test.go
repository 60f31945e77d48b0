package frontend

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// otherNode plays the other nodes. The one called "other" says whether its requesters are there when the test lets it, the rest at once.
type otherNode struct {
	questions chan []string // one value for each question, which waits until the test takes it
	answer    chan struct{} // gets a value, or is closed, for a question to be answered
	end       func()        // closes answer

	mu      sync.Mutex
	gone    map[string]bool
	refuses int // so many messages
	got     []string
}

// startWithOther starts a server in a cluster with another node, which has all requesters but those that are gone.
func startWithOther(t *testing.T, gone ...string) (*testServer, *otherNode) {
	t.Helper()
	n := &otherNode{questions: make(chan []string, 100), answer: make(chan struct{}), gone: make(map[string]bool)}
	for _, name := range gone {
		n.gone[name] = true
	}
	s := startServer(t, n.options())
	n.end = sync.OnceFunc(func() { close(n.answer) })
	t.Cleanup(n.end)
	return s, n
}

func (n *otherNode) options() Options {
	return Options{SendReply: n.send, FindReplies: n.find}
}

func (n *otherNode) find(node, _ string, names [][]byte) []bool {
	var question []string
	for _, name := range names {
		question = append(question, string(name))
	}
	n.questions <- question
	if node == "other" {
		<-n.answer
	}
	found := make([]bool, len(names))
	for i, name := range question {
		found[i] = !n.gone[name]
	}
	return found
}

func (n *otherNode) send(_, _ string, _, record, tail []byte) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.refuses > 0 {
		n.refuses--
		return false
	}
	var r block.Record
	_, err := block.Parse(record, tail, &r)
	check(err)
	n.got = append(n.got, string(r.Body))
	return true
}

// expect waits until the node has got exactly these messages.
func (n *otherNode) expect(t *testing.T, want ...string) {
	t.Helper()
	got := func() []string {
		n.mu.Lock()
		defer n.mu.Unlock()
		return slices.Clone(n.got)
	}
	testwait.Until(t, fmt.Sprintf("%d messages", len(want)), func() bool { return len(got()) >= len(want) })
	if g := got(); !slices.Equal(g, want) {
		t.Errorf("the other node got %q, want %q", g, want)
	}
}

// remoteName is the name of a requester on another node.
func remoteName(node, key string) string {
	return replyPrefix + base64.RawURLEncoding.EncodeToString([]byte(node)) + "." + key
}

var (
	thereName = remoteName("other", "there")
	goneName  = remoteName("other", "gone")
	// elsewhereName is a requester on a node that answers at once.
	elsewhereName = remoteName("another", "gone")
)

// reply publishes a reply on channel 1.
func (c *client) reply(name, body string, mandatory bool) {
	c.t.Helper()
	c.raw(publishWith(1, "", name, body, mandatory, wire.Properties{CorrelationID: body}))
}

// expectReturned reads basic.return for a message that reply has published.
func (c *client) expectReturned(name, body string) {
	c.t.Helper()
	r := expect[*wire.BasicReturn](c, 1)
	p, got := c.content(1)
	if r.ReplyCode != wire.NoRoute || r.ReplyText != "NO_ROUTE" || r.Exchange != "" || r.RoutingKey != name || got != body || p.CorrelationID != body {
		c.t.Fatalf("returned %+v %+v %q, want %q for %q", r, p, got, body, name)
	}
}

func (c *client) expectAck(tag uint64) {
	c.t.Helper()
	if a := expect[*wire.BasicAck](c, 1); a.DeliveryTag != tag {
		c.t.Fatalf("confirm %+v, want %d", a, tag)
	}
}

// TestSlowRequesterNode publishes a mandatory reply to a node that does not answer: everything else of the connection goes on.
func TestSlowRequesterNode(t *testing.T) {
	s, n := startWithOther(t, goneName)
	c := s.openChannel()
	c.send(1, &wire.QueueDeclare{Exclusive: true})
	q := expect[*wire.QueueDeclareOk](c, 1).Queue
	c.send(1, &wire.ConfirmSelect{})
	expect[*wire.ConfirmSelectOk](c, 1)
	c.channel(2)
	c.raw(publish(1, "", q, "before"))
	c.expectAck(1)
	c.reply(goneName, "late", true)
	c.raw(publish(1, "", q, "after"))
	<-n.questions
	for _, want := range []string{"before", "after"} {
		testwait.Until(t, want, func() bool {
			c.send(2, &wire.BasicGet{Queue: q, NoAck: true})
			f, err := c.frame()
			if err != nil {
				t.Fatalf("another channel is not answered: %v", err)
			}
			if key, _ := wire.ParseMethodKey(f.Payload); key == wire.KeyBasicGetEmpty {
				return false
			}
			if _, body := c.content(2); body != want {
				t.Errorf("got %q, want %q", body, want)
			}
			return true
		})
	}
	n.end()
	c.expectReturned(goneName, "late")
	c.expectAck(2)
	c.expectAck(3)
	n.expect(t)
}

// TestReplyOrder has replies wait for the answer whether their requester is there. Others to the same node must not overtake them.
func TestReplyOrder(t *testing.T) {
	s, n := startWithOther(t)
	c := s.openChannel()
	var want []string
	for i := range 20 {
		want = append(want, fmt.Sprint(i))
		c.reply(thereName, want[i], i%3 == 0)
		if i == 0 {
			<-n.questions
		}
	}
	c.syncReader()
	n.answer <- struct{}{} // one question was for the first reply only
	n.expect(t, "0")
	if q := <-n.questions; !slices.Equal(q, []string{thereName}) {
		t.Errorf("asked for %q", q)
	}
	n.end()
	n.expect(t, want...)
	c.sync(1)
}

// TestReturnsKeepTheirOrder publishes messages that have to go back behind one of which that is not known yet, and then does something that is answered.
func TestReturnsKeepTheirOrder(t *testing.T) {
	for what, then := range map[string]struct{ do, expect func(c *client) }{
		"basic.qos": {
			func(c *client) { c.send(1, &wire.BasicQos{}) },
			func(c *client) { expect[*wire.BasicQosOk](c, 1) },
		},
		"queue.declare": {
			func(c *client) { c.send(1, &wire.QueueDeclare{Exclusive: true}) },
			func(c *client) { expect[*wire.QueueDeclareOk](c, 1) },
		},
		"channel.close": {
			func(c *client) { c.send(1, &wire.ChannelClose{}) },
			func(c *client) { expect[*wire.ChannelCloseOk](c, 1) },
		},
		"channel error": {
			func(c *client) { c.send(1, &wire.BasicAck{DeliveryTag: 9}) },
			func(c *client) { expect[*wire.ChannelClose](c, 1) },
		},
	} {
		t.Run(what, func(t *testing.T) {
			s, n := startWithOther(t, goneName)
			c := s.openChannel()
			c.channel(2)
			c.reply(goneName, "1", true)
			c.reply("nowhere", "2", true)
			c.reply(thereName, "3", true)
			c.reply("nowhere", "4", true)
			then.do(c)
			c.sync(2) // the reader has handled all that
			n.end()
			c.expectReturned(goneName, "1")
			c.expectReturned("nowhere", "2")
			c.expectReturned("nowhere", "4")
			then.expect(c)
			n.expect(t, "3")
		})
	}
}

// TestConfirmsBetweenReturns has messages go back that are decided in another order than they were published in.
func TestConfirmsBetweenReturns(t *testing.T) {
	s, n := startWithOther(t, goneName, elsewhereName)
	c := s.openChannel()
	c.send(1, &wire.ConfirmSelect{})
	expect[*wire.ConfirmSelectOk](c, 1)
	c.reply(goneName, "1", true)
	c.reply(elsewhereName, "2", true)
	c.reply("nowhere", "3", true)
	c.reply(thereName, "4", true)
	c.reply(goneName, "5", true)
	<-n.questions
	<-n.questions
	c.syncReader()
	n.end()
	for i, name := range []string{goneName, elsewhereName, "nowhere", thereName, goneName} {
		if name != thereName {
			c.expectReturned(name, fmt.Sprint(i+1))
		}
		c.expectAck(uint64(i + 1))
	}
	if returned, routed := s.stats.returned.Load(), s.stats.routed.Load(); returned != 4 || routed != 1 {
		t.Errorf("%d messages counted as returned and %d as routed, want 4 and 1", returned, routed)
	}
}

func TestCommitReplies(t *testing.T) {
	s, n := startWithOther(t, goneName)
	n.end()
	c := s.openChannel()
	c.send(1, &wire.TxSelect{})
	expect[*wire.TxSelectOk](c, 1)
	c.reply(goneName, "1", true)
	c.reply(thereName, "2", true)
	c.reply("nowhere", "3", true)
	c.sync(1)
	n.expect(t)
	c.send(1, &wire.TxCommit{})
	c.expectReturned(goneName, "1")
	c.expectReturned("nowhere", "3")
	expect[*wire.TxCommitOk](c, 1)
	n.expect(t, "2")
}

// TestReplyToSeveral publishes mandatory replies with more than one requester: they come back only if nobody gets them.
func TestReplyToSeveral(t *testing.T) {
	s, n := startWithOther(t, goneName, elsewhereName)
	n.end()
	c, local := s.requester()
	for body, cc := range map[string][]string{"1": {thereName, thereName}, "2": {elsewhereName}, "3": {local}} {
		c.raw(publishWith(1, "", goneName, body, true,
			wire.Properties{CorrelationID: body, Headers: wire.Table{{Name: "CC", Value: strings1(cc...)}}}))
		switch body {
		case "2":
			c.expectReturned(goneName, body)
		case "3":
			expect[*wire.BasicDeliver](c, 1)
			c.content(1)
		}
		c.sync(1)
	}
	testwait.Until(t, "the replies to go", func() bool { n.mu.Lock(); defer n.mu.Unlock(); return len(n.got) == 2 })
	n.mu.Lock()
	defer n.mu.Unlock()
	slices.Sort(n.got)
	if !slices.Equal(n.got, []string{"1", "3"}) { // whoever is gone drops what no node was asked about
		t.Errorf("the other nodes got %q", n.got)
	}
}

// TestReplyOverBusyLink has the link to the requester's node take nothing for a moment.
func TestReplyOverBusyLink(t *testing.T) {
	s, n := startWithOther(t)
	n.refuses = 2
	n.end()
	c := s.openChannel()
	c.reply(thereName, "1", true)
	c.reply(thereName, "2", true)
	c.sync(1)
	n.expect(t, "1", "2")
}

// TestPublisherLeavesReplies ends the publisher while it is not known whether the requester is there: the reply goes to it all the same, and the
// connection keeps nothing.
func TestPublisherLeavesReplies(t *testing.T) {
	s, n := startWithOther(t, goneName)
	c := s.openChannel()
	c.reply(thereName, "1", true)
	c.reply(goneName, "2", true)
	c.reply("nowhere", "3", true)
	c.syncReader()
	s.mu.Lock()
	var left *conn
	for left = range s.conns {
	}
	s.mu.Unlock()
	c.send(0, &wire.ConnectionClose{})
	expect[*wire.ConnectionCloseOk](c, 0)
	n.end()
	n.expect(t, "1")
	testwait.Until(t, "nothing to be in flight", func() bool { left.flow.mu.Lock(); defer left.flow.mu.Unlock(); return left.flow.inFlight == 0 })
}

// syncReader makes sure that everything sent was read and pushed to its queues, though channels may have something left to do.
func (c *client) syncReader() {
	c.t.Helper()
	for range 2 { // what comes in one read is pushed before the next
		c.send(0, &wire.ConnectionUpdateSecret{})
		expect[*wire.ConnectionUpdateSecretOk](c, 0)
	}
}

// TestWaitingRepliesCount has small replies wait: the publisher is charged for the memory that they need.
func TestWaitingRepliesCount(t *testing.T) {
	n := &otherNode{questions: make(chan []string, 100), answer: make(chan struct{})}
	r := newRig(t, new(sink))
	all := r.c.srv.replies
	all.send, all.ask = n.send, n.find
	ch := r.open(1)
	const count = 100
	body := strings.Repeat("x", 100)
	for range count {
		r.feed(publishWith(1, "", thereName, body, true, wire.Properties{}))
	}
	inFlight := func() int { f := &r.c.flow; f.mu.Lock(); defer f.mu.Unlock(); return f.inFlight }
	if got := inFlight(); got < count*(waitingOverhead+len(body)) {
		t.Errorf("%d bytes in flight for %d replies", got, count)
	}
	close(n.answer)
	r.c.srv.running.Wait()
	if got := inFlight(); got != 0 {
		t.Errorf("%d bytes are left in flight", got)
	}
	if o := ch.pub.outgoing; len(o.lines) > 0 || len(o.mandatory) > 0 {
		t.Errorf("%d lines and %d messages are left", len(o.lines), len(o.mandatory))
	}
}
