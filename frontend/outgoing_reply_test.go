package frontend

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// otherNode plays the other nodes. The one called "other" says whether its requesters are there
// when the test lets it, the rest at once.
type otherNode struct {
	questions chan []string // one value for each question, which waits until the test takes it
	answer    chan struct{} // gets a value, or is closed, for a question to be answered
	end       func()        // closes answer

	mu      sync.Mutex
	gone    map[string]bool
	refuses int // so many messages
	got     []string
}

// startWithOther starts a server in a cluster with another node, which has all requesters but those
// that are gone.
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
func reply(c *testfront.Client, name, body string, mandatory bool) {
	c.T.Helper()
	c.Raw(testfront.PublishWith(1, "", name, body, mandatory, wire.Properties{CorrelationID: body}))
}

// expectReturned reads basic.return for a message that reply has published.
func expectReturned(c *testfront.Client, name, body string) {
	c.T.Helper()
	r := testfront.Expect[*wire.BasicReturn](c, 1)
	p, got := c.Content(1)
	if r.ReplyCode != wire.NoRoute || r.ReplyText != "NO_ROUTE" || r.Exchange != "" || r.RoutingKey != name || got != body || p.CorrelationID != body {
		c.T.Fatalf("returned %+v %+v %q, want %q for %q", r, p, got, body, name)
	}
}

func expectAck(c *testfront.Client, tag uint64) {
	c.T.Helper()
	if a := testfront.Expect[*wire.BasicAck](c, 1); a.DeliveryTag != tag {
		c.T.Fatalf("confirm %+v, want %d", a, tag)
	}
}

// TestSlowRequesterNode publishes a mandatory reply to a node that does not answer: everything else
// of the connection goes on.
func TestSlowRequesterNode(t *testing.T) {
	s, n := startWithOther(t, goneName)
	c := s.OpenChannel()
	c.Send(1, &wire.QueueDeclare{Exclusive: true})
	q := testfront.Expect[*wire.QueueDeclareOk](c, 1).Queue
	c.Send(1, &wire.ConfirmSelect{})
	testfront.Expect[*wire.ConfirmSelectOk](c, 1)
	c.Channel(2)
	c.Raw(testfront.Publish(1, "", q, "before"))
	expectAck(c, 1)
	reply(c, goneName, "late", true)
	c.Raw(testfront.Publish(1, "", q, "after"))
	<-n.questions
	for _, want := range []string{"before", "after"} {
		testwait.Until(t, want, func() bool {
			c.Send(2, &wire.BasicGet{Queue: q, NoAck: true})
			f, err := c.Frame()
			if err != nil {
				t.Fatalf("another channel is not answered: %v", err)
			}
			if key, _ := wire.ParseMethodKey(f.Payload); key == wire.KeyBasicGetEmpty {
				return false
			}
			if _, body := c.Content(2); body != want {
				t.Errorf("got %q, want %q", body, want)
			}
			return true
		})
	}
	n.end()
	expectReturned(c, goneName, "late")
	expectAck(c, 2)
	expectAck(c, 3)
	n.expect(t)
}

// TestReplyOrder has replies wait for the answer whether their requester is there. Others to the
// same node must not overtake them.
func TestReplyOrder(t *testing.T) {
	s, n := startWithOther(t)
	c := s.OpenChannel()
	var want []string
	for i := range 20 {
		want = append(want, fmt.Sprint(i))
		reply(c, thereName, want[i], i%3 == 0)
		if i == 0 {
			<-n.questions
		}
	}
	syncReader(c)
	n.answer <- struct{}{} // one question was for the first reply only
	n.expect(t, "0")
	if q := <-n.questions; !slices.Equal(q, []string{thereName}) {
		t.Errorf("asked for %q", q)
	}
	n.end()
	n.expect(t, want...)
	c.Sync(1)
}

// TestReturnsKeepTheirOrder publishes messages that have to go back behind one of which that is not
// known yet, and then does something that is answered.
func TestReturnsKeepTheirOrder(t *testing.T) {
	for what, then := range map[string]struct{ do, expect func(c *testfront.Client) }{
		"basic.qos": {
			func(c *testfront.Client) { c.Send(1, &wire.BasicQos{}) },
			func(c *testfront.Client) { testfront.Expect[*wire.BasicQosOk](c, 1) },
		},
		"queue.declare": {
			func(c *testfront.Client) { c.Send(1, &wire.QueueDeclare{Exclusive: true}) },
			func(c *testfront.Client) { testfront.Expect[*wire.QueueDeclareOk](c, 1) },
		},
		"channel.close": {
			func(c *testfront.Client) { c.Send(1, &wire.ChannelClose{}) },
			func(c *testfront.Client) { testfront.Expect[*wire.ChannelCloseOk](c, 1) },
		},
		"channel error": {
			func(c *testfront.Client) { c.Send(1, &wire.BasicAck{DeliveryTag: 9}) },
			func(c *testfront.Client) { testfront.Expect[*wire.ChannelClose](c, 1) },
		},
	} {
		t.Run(what, func(t *testing.T) {
			s, n := startWithOther(t, goneName)
			c := s.OpenChannel()
			c.Channel(2)
			reply(c, goneName, "1", true)
			reply(c, "nowhere", "2", true)
			reply(c, thereName, "3", true)
			reply(c, "nowhere", "4", true)
			then.do(c)
			c.Sync(2) // the reader has handled all that
			n.end()
			expectReturned(c, goneName, "1")
			expectReturned(c, "nowhere", "2")
			expectReturned(c, "nowhere", "4")
			then.expect(c)
			n.expect(t, "3")
		})
	}
}

// TestConfirmsBetweenReturns has messages go back that are decided in another order than they were
// published in.
func TestConfirmsBetweenReturns(t *testing.T) {
	s, n := startWithOther(t, goneName, elsewhereName)
	c := s.OpenChannel()
	c.Send(1, &wire.ConfirmSelect{})
	testfront.Expect[*wire.ConfirmSelectOk](c, 1)
	reply(c, goneName, "1", true)
	reply(c, elsewhereName, "2", true)
	reply(c, "nowhere", "3", true)
	reply(c, thereName, "4", true)
	reply(c, goneName, "5", true)
	<-n.questions
	<-n.questions
	syncReader(c)
	n.end()
	for i, name := range []string{goneName, elsewhereName, "nowhere", thereName, goneName} {
		if name != thereName {
			expectReturned(c, name, fmt.Sprint(i+1))
		}
		expectAck(c, uint64(i+1))
	}
	if returned, routed := s.Stats().Messages[msgstat.Returned], s.Stats().Messages[msgstat.Routed]; returned != 4 || routed != 1 {
		t.Errorf("%d messages counted as returned and %d as routed, want 4 and 1", returned, routed)
	}
}

func TestCommitReplies(t *testing.T) {
	s, n := startWithOther(t, goneName)
	n.end()
	c := s.OpenChannel()
	c.Send(1, &wire.TxSelect{})
	testfront.Expect[*wire.TxSelectOk](c, 1)
	reply(c, goneName, "1", true)
	reply(c, thereName, "2", true)
	reply(c, "nowhere", "3", true)
	c.Sync(1)
	n.expect(t)
	c.Send(1, &wire.TxCommit{})
	expectReturned(c, goneName, "1")
	expectReturned(c, "nowhere", "3")
	testfront.Expect[*wire.TxCommitOk](c, 1)
	n.expect(t, "2")
}

// TestReplyToSeveral publishes mandatory replies with more than one requester: they come back only
// if nobody gets them.
func TestReplyToSeveral(t *testing.T) {
	s, n := startWithOther(t, goneName, elsewhereName)
	n.end()
	c, local := s.requester()
	for body, cc := range map[string][]string{"1": {thereName, thereName}, "2": {elsewhereName}, "3": {local}} {
		c.Raw(testfront.PublishWith(1, "", goneName, body, true,
			wire.Properties{CorrelationID: body, Headers: wire.Table{{Name: "CC", Value: strings1(cc...)}}}))
		switch body {
		case "2":
			expectReturned(c, goneName, body)
		case "3":
			testfront.Expect[*wire.BasicDeliver](c, 1)
			c.Content(1)
		}
		c.Sync(1)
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
	c := s.OpenChannel()
	reply(c, thereName, "1", true)
	reply(c, thereName, "2", true)
	c.Sync(1)
	n.expect(t, "1", "2")
}

// TestPublisherLeavesReplies ends the publisher while it is not known whether the requester is
// there: the reply goes to it all the same, and the connection keeps nothing.
func TestPublisherLeavesReplies(t *testing.T) {
	s, n := startWithOther(t, goneName)
	c := s.OpenChannel()
	reply(c, thereName, "1", true)
	reply(c, goneName, "2", true)
	reply(c, "nowhere", "3", true)
	syncReader(c)
	s.mu.Lock()
	var left *Conn
	for left = range s.conns {
	}
	s.mu.Unlock()
	c.Send(0, &wire.ConnectionClose{})
	testfront.Expect[*wire.ConnectionCloseOk](c, 0)
	n.end()
	n.expect(t, "1")
	testwait.Until(t, "nothing to be in flight", func() bool { left.flow.mu.Lock(); defer left.flow.mu.Unlock(); return left.flow.inFlight == 0 })
}

// syncReader makes sure that everything sent was read and pushed to its queues, though channels may
// have something left to do.
func syncReader(c *testfront.Client) {
	c.T.Helper()
	for range 2 { // what comes in one read is pushed before the next
		c.Send(0, &wire.ConnectionUpdateSecret{})
		testfront.Expect[*wire.ConnectionUpdateSecretOk](c, 0)
	}
}

// TestWaitingRepliesCount has small replies wait: the publisher is charged for the memory that they
// need.
func TestWaitingRepliesCount(t *testing.T) {
	n := &otherNode{questions: make(chan []string, 100), answer: make(chan struct{})}
	r := newRig(t, new(testfront.Sink))
	all := r.c.srv.replies
	all.send, all.ask = n.send, n.find
	ch := r.open(1)
	const count = 100
	body := strings.Repeat("x", 100)
	for range count {
		r.feed(testfront.PublishWith(1, "", thereName, body, true, wire.Properties{}))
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
