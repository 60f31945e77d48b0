package peer

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestNotices(t *testing.T) {
	got := make(chan *peerv1.Notice, 300)
	l := newLeader(t, func(o *ServiceOptions) {
		o.OnNotice = func(node string, n *peerv1.Notice) {
			if node != "user" {
				t.Errorf("notice from %q, want user", node)
			}
			got <- n
		}
	})
	u := newUser(t, l, "user")
	var want []string
	for i := range 100 {
		event := fmt.Sprint("event ", i)
		want = append(want, event)
		if !u.links.Notify(leaderName, &peerv1.Notice{Event: []byte(event)}) {
			t.Fatalf("notice %d was dropped", i)
		}
	}
	testwait.Until(t, "notices", func() bool { return len(got) == len(want) })
	for _, event := range want {
		if n := <-got; string(n.Event) != event {
			t.Errorf("notice %q, want %q", n.Event, event)
		}
	}
	body := bytes.Repeat([]byte("x"), 5*chunkBytes+1)
	reply := &peerv1.Notice{Reply: &peerv1.DirectReply{Vhost: []byte("/"), Name: []byte("amq.rabbitmq.reply-to.x"), Record: []byte("r"), Tail: body}}
	if !u.links.Notify(leaderName, reply) || !u.links.Notify(leaderName, &peerv1.Notice{Alarms: &peerv1.Alarms{Names: []string{"disk"}}}) {
		t.Fatal("a notice was dropped")
	}
	if n := <-got; !bytes.Equal(n.GetReply().GetTail(), body) || string(n.Reply.Name) != "amq.rabbitmq.reply-to.x" {
		t.Errorf("reply of %d bytes to %q, want %d", len(n.GetReply().GetTail()), n.GetReply().GetName(), len(body))
	}
	if n := <-got; !slices.Equal(n.GetAlarms().GetNames(), []string{"disk"}) {
		t.Errorf("alarms %v, want disk", n.GetAlarms().GetNames())
	}
	if len(reply.Reply.Tail) != len(body) {
		t.Error("Notify has changed the notice")
	}
	if u.links.Notify("nobody", reply) {
		t.Error("a notice for a node without a link was taken")
	}
	// A link that takes nothing bounds what waits for it.
	u.proxy.Stall()
	taken := 0
	for u.links.Notify(leaderName, reply) {
		if taken++; taken > 100 {
			t.Fatal("notices for a link that is stuck are taken without end")
		}
	}
	u.proxy.Drop()
}

// TestProtocolViolations checks that invalid frames end a link and unknown operations do not.
func TestProtocolViolations(t *testing.T) {
	t.Parallel()
	l := newLeader(t, func(o *ServiceOptions) { o.LinkTimeout = 2 * outwaited() }) // for its heartbeats
	hello := &peerv1.Operation{Hello: &peerv1.Hello{ProtocolMin: protocol, ProtocolMax: protocol, Node: "x"}}
	for _, v := range []struct {
		what string
		ops  [][]*peerv1.Operation
		want string // in the reason; empty: it does not end
	}{
		{"no hello", [][]*peerv1.Operation{{{Signal: &peerv1.Signal{}}}}, "must be hello"},
		{"a later protocol", [][]*peerv1.Operation{{{Hello: &peerv1.Hello{ProtocolMin: 7, ProtocolMax: 9}}}}, "speaks 7 to 9"},
		{"a damaged record", [][]*peerv1.Operation{{hello}, {{Publish: &peerv1.Publish{Queue: 1, Count: 1, Records: []byte("?")}}}}, "publication for queue 1"},
		{"a body that did not come", [][]*peerv1.Operation{{hello}, {{Publish: &peerv1.Publish{Queue: 1, Count: 1, TailBefore: true}}}}, "bad message"},
		{"a chunk of nothing", [][]*peerv1.Operation{{hello}, {{Chunk: &peerv1.Chunk{Data: []byte("x")}}}}, "bad message"},
		{"what it does not know", [][]*peerv1.Operation{{hello}, {
			{}, {Credit: &peerv1.Credit{Consumer: 5}}, {Settle: &peerv1.Settle{Queue: 9, Ranges: []uint64{1, 2, 3}}},
			{Settle: &peerv1.Settle{Consumer: 3, Outcome: 77}}, {Signal: &peerv1.Signal{Kind: 99}},
			{Signal: &peerv1.Signal{Kind: peerv1.SignalKind_SIGNAL_KIND_PAUSE, Consumer: 3}}, {Notice: &peerv1.Notice{}},
		}, nil}, ""},
	} {
		t.Run(v.what, func(t *testing.T) {
			conn, err := dialAs(t.Context(), l.addr, v.what)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			s := newFramer(conn)
			for _, ops := range v.ops {
				if err := s.send(&peerv1.LinkRequest{Operations: ops}, true); err != nil {
					break
				}
			}
			for range 3 { // a welcome, and heartbeats
				if _, err = s.receive(&peerv1.LinkResponse{}); err != nil {
					break
				}
			}
			if v.want == "" {
				if err != nil {
					t.Fatal(err)
				}
				return
			}
			testwait.Until(t, "end", func() bool { l.mu.Lock(); defer l.mu.Unlock(); return l.ended[v.what] != nil })
			l.mu.Lock()
			defer l.mu.Unlock()
			if err := l.ended[v.what]; !strings.Contains(err.Error(), v.want) {
				t.Errorf("ended with %q, want %q", err, v.want)
			}
		})
	}
}

// TestFramer sends messages of all sizes, and lengths that are too long.
func TestFramer(t *testing.T) {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	from, to := newFramer(a), newFramer(b)
	sizes := []int{0, 1, 1000, readBuffer - 20, readBuffer, keptOutput + 1, 5}
	go func() {
		for i, n := range sizes {
			_ = from.send(&peerv1.Chunk{Data: bytes.Repeat([]byte{byte(i)}, n)}, true)
		}
		_, _ = a.Write([]byte{255, 255, 255, 255})
	}()
	for i, n := range sizes {
		m := &peerv1.Chunk{}
		if _, err := to.receive(m); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(m.Data, bytes.Repeat([]byte{byte(i)}, n)) {
			t.Fatalf("message %d has %d bytes, want %d", i, len(m.Data), n)
		}
	}
	if _, err := to.receive(&peerv1.Chunk{}); err == nil || !strings.Contains(err.Error(), "at most") {
		t.Errorf("a message of 4 GiB: %v", err)
	}
	if err := from.send(&peerv1.Chunk{Data: make([]byte, maxFrame)}, true); err == nil {
		t.Error("a message that the other side refuses was sent")
	}
}

// TestReplacedLink checks that a reconnect requeues the deliveries of the previous link.
func TestReplacedLink(t *testing.T) {
	l := newLeader(t)
	q := l.declare(queue.Options{ID: 1})
	first := newUser(t, l, "user")
	_, answered := publish(q, 0, 5, 16, false, nil)
	testwait.Closed(t, "confirm", answered)
	c := newSink(first.queue(1), -1)
	c.Exclusive = true
	c.consume(t)
	c.want(t, span(0, 5))
	first.links.Disconnect(leaderName)
	second := newUser(t, l, "user")
	d := newSink(second.queue(1), -1)
	d.Exclusive = true
	d.consume(t)
	d.want(t, span(0, 5))
	if !d.again[0] {
		t.Error("a requeued message is not marked as redelivered")
	}
}

// TestDropped checks how the proxy of a deleted queue behaves.
func TestDropped(t *testing.T) {
	l := newLeader(t)
	q := l.declare(queue.Options{ID: 1})
	u := newUser(t, l, "user")
	h := u.queue(1)
	c := newSink(h, -1)
	c.consume(t)
	if _, err := q.PrepareDelete(false, false); err != nil {
		t.Fatal(err)
	}
	flow := &flowBudget{}
	b, answered := publish(h, 0, 5, 16, false, flow)
	failed := make(chan error)
	go func() { _, err := h.Purge(); failed <- err }()
	s := u.links.current(leaderName)
	testwait.Until(t, "purge", func() bool { s.mu.Lock(); defer s.mu.Unlock(); return len(s.calls) == 1 && len(s.sent) == 1 })
	h.Drop()
	testwait.Closed(t, "answer", answered)
	if err := <-failed; err != queue.ErrGone {
		t.Errorf("purge: %v, want %v", err, queue.ErrGone)
	}
	if len(b.Refused()) > 0 || flow.left() != 0 || c.cancelled != 1 {
		t.Errorf("refused %v, %d bytes left, cancelled %d times; want none, none, once", b.Refused(), flow.left(), c.cancelled)
	}
	q.Drop()
	_, answered = publish(h, 5, 6, 16, false, flow)
	testwait.Closed(t, "answer", answered)
	done := make(chan struct{})
	h.Settle(&queue.Settlement{Handle: h, Consumer: &c.Consumer, Ranges: []queue.Range{{First: 0, Last: 0}}, Done: func() { close(done) }})
	testwait.Closed(t, "settlement", done)
}
