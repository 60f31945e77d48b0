package cluster

import (
	"encoding/binary"
	"strconv"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// put publishes persistent messages to a queue, the numbers in their bodies, and returns how many
// are refused.
func (n *testNode) put(a *Access, name string, numbers ...int) int {
	n.t.Helper()
	return n.putAs(a, name, func(int) (string, wire.Table) { return name, nil }, numbers...)
}

// putAs is put with a routing key and headers for each number.
func (n *testNode) putAs(a *Access, name string, as func(number int) (key string, headers wire.Table), numbers ...int) int {
	n.t.Helper()
	h, err := a.QueueForRead(name)
	must(n.t, err)
	done := make(chan struct{})
	p := &queue.Publication{Batch: &queue.Batch{First: 1, Last: uint64(len(numbers)), Complete: func(*queue.Batch) { close(done) }}}
	for _, number := range numbers {
		key, headers := as(number)
		p.Block.Append(&block.Record{Flags: block.Persistent, RoutingKey: []byte(key),
			Properties: (&wire.Properties{DeliveryMode: 2, Headers: headers}).Append(nil), Body: binary.BigEndian.AppendUint64(nil, uint64(number))})
	}
	p.Batch.Add()
	h.Publish(p)
	<-done
	return len(p.Batch.Refused())
}

// reject has n messages of a queue given up.
func (n *testNode) reject(a *Access, name string, count int) {
	n.t.Helper()
	h, err := a.QueueForRead(name)
	must(n.t, err)
	for range count {
		p, _, ok, err := h.Get(false)
		if err != nil || !ok {
			n.t.Fatalf("no message in %s: %v", name, err)
		}
		h.Settle(&queue.Settlement{Handle: h, Outcome: queue.Drop, Ranges: []queue.Range{{First: p.First, Last: p.First}}})
	}
}

func (n *testNode) status(a *Access, name string) (s queue.Status) {
	n.t.Helper()
	h, err := a.QueueForRead(name)
	must(n.t, err)
	testwait.Until(n.t, "the leader of "+name, func() bool { // there is none for a moment after a start
		s, err = h.Status()
		return err == nil
	})
	return s
}

// quorum declares a quorum queue with these arguments.
func (n *testNode) quorum(a *Access, name string, arguments ...any) {
	n.t.Helper()
	_, err := a.DeclareQueue(QueueSpec{Name: name, Durable: true, Arguments: append(table("x-queue-type", "quorum"), table(arguments...)...)})
	must(n.t, err)
}

// TestKeptDeadLetters has messages die that no queue takes. With the strategy at-least-once they
// stay in their queue, and arrive in order when they can; otherwise, or if the queue does not
// refuse new messages when it is full, they are dropped.
func TestKeptDeadLetters(t *testing.T) {
	t.Parallel()
	bind := func(_ *testNode, a *Access) {
		must(t, a.BindQueue(BindingSpec{Source: "dlx", Destination: "target"}))
	}
	for _, c := range []struct {
		name, exchange string
		before, remedy func(n *testNode, a *Access)
	}{
		{"full queue", "", func(n *testNode, a *Access) { n.put(a, "target", 0) }, func(n *testNode, a *Access) { n.take(a, "target") }},
		{"no exchange", "dlx", nil, func(n *testNode, a *Access) {
			must(t, a.DeclareExchange(ExchangeSpec{Name: "dlx", Type: "fanout", Durable: true}))
			bind(n, a)
		}},
		{"no route", "dlx", func(n *testNode, a *Access) {
			must(t, a.DeclareExchange(ExchangeSpec{Name: "dlx", Type: "fanout", Durable: true}))
		}, bind},
	} {
		for _, how := range []string{"expired", "rejected"} {
			t.Run(c.name+", "+how, func(t *testing.T) {
				n := startNode(t)
				a := n.connect()
				n.quorum(a, "target", "x-max-length", 1, "x-overflow", "reject-publish")
				n.quorum(a, "full", "x-max-length", 0, "x-overflow", "reject-publish")
				if c.before != nil {
					c.before(n, a)
				}
				for name, arguments := range map[string][]any{
					"kept": {"x-dead-letter-strategy", "at-least-once", "x-overflow", "reject-publish"},
					"once": {"x-dead-letter-strategy", "at-most-once", "x-overflow", "reject-publish"},
					"head": {"x-dead-letter-strategy", "at-least-once"},
				} {
					to := "full" // for good
					if name == "kept" {
						to = "target"
					}
					arguments = append(arguments, "x-dead-letter-exchange", c.exchange, "x-dead-letter-routing-key", to, "x-max-length", 3)
					if how == "expired" {
						arguments = append(arguments, "x-message-ttl", 1)
					}
					n.quorum(a, name, arguments...)
					if refused := n.put(a, name, 1, 2, 3); refused > 0 {
						t.Fatalf("%s refuses %d messages", name, refused)
					}
					if how == "rejected" {
						n.reject(a, name, 3)
					}
					want := queue.Status{}
					if name == "kept" {
						want.DeadLetters = 3
					}
					testwait.Until(t, "the death of all messages in "+name, func() bool {
						s := n.status(a, name)
						s.Resident = 0
						return s == want
					})
				}
				if refused := n.put(a, "kept", 4); refused != 1 {
					t.Error("the queue takes more than it may hold with its dead letters")
				}
				c.remedy(n, a)
				for want := 1; want <= 3; want++ {
					got, r := n.take(a, "target")
					if got != want || !strings.Contains(string(r.Properties), how) {
						t.Fatalf("got message %d with %q, want %d", got, r.Properties, want)
					}
				}
				testwait.Until(t, "the end of the dead letters", func() bool { return n.status(a, "kept").DeadLetters == 0 })
				if s := n.status(a, "target"); s.Ready != 0 {
					t.Errorf("%d messages more than were published", s.Ready)
				}
			})
		}
	}
}

// TestKeptDeadLettersAreNotOvertaken has a message die right after a route has come for those that
// wait.
func TestKeptDeadLettersAreNotOvertaken(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	must(t, a.DeclareExchange(ExchangeSpec{Name: "dlx", Type: "direct", Durable: true}))
	n.quorum(a, "target")
	n.quorum(a, "source", "x-dead-letter-strategy", "at-least-once", "x-overflow", "reject-publish", "x-dead-letter-exchange", "dlx")
	n.put(a, "source", 1, 2, 3)
	n.reject(a, "source", 2)
	testwait.Until(t, "dead letters", func() bool { return n.status(a, "source").DeadLetters == 2 })
	must(t, a.BindQueue(BindingSpec{Source: "dlx", Destination: "target", RoutingKey: "source"}))
	n.reject(a, "source", 1)
	for want := 1; want <= 3; want++ {
		if got, _ := n.take(a, "target"); got != want {
			t.Fatalf("got message %d, want %d", got, want)
		}
	}
}

// TestKeptDeadLettersOfManyKindsAreNotOvertaken has a route come for the last of 100 kinds of
// letters that wait, and one more of that kind die right then.
func TestKeptDeadLettersOfManyKindsAreNotOvertaken(t *testing.T) {
	t.Parallel()
	const kinds = 100
	for typ, as := range map[string]func(number int) (string, wire.Table){
		"direct":  func(number int) (string, wire.Table) { return strconv.Itoa(min(number, kinds)), nil },
		"headers": func(number int) (string, wire.Table) { return "", table("kind", strconv.Itoa(min(number, kinds))) },
	} {
		t.Run(typ, func(t *testing.T) {
			n := startNode(t)
			a := n.connect()
			must(t, a.DeclareExchange(ExchangeSpec{Name: "dlx", Type: typ, Durable: true}))
			n.quorum(a, "target")
			n.quorum(a, "source", "x-dead-letter-strategy", "at-least-once", "x-overflow", "reject-publish", "x-dead-letter-exchange", "dlx")
			var numbers []int
			for number := range kinds + 1 {
				numbers = append(numbers, number+1)
			}
			n.putAs(a, "source", as, numbers...)
			n.reject(a, "source", kinds)
			testwait.Until(t, "dead letters", func() bool { return n.status(a, "source").DeadLetters == kinds })
			key, headers := as(kinds)
			must(t, a.BindQueue(BindingSpec{Source: "dlx", Destination: "target", RoutingKey: key, Arguments: headers}))
			n.reject(a, "source", 1)
			for want := kinds; want <= kinds+1; want++ {
				if got, _ := n.take(a, "target"); got != want {
					t.Fatalf("got message %d, want %d", got, want)
				}
			}
		})
	}
}

// TestKeptDeadLettersGoOnce has one of two targets refuse dead letters. The other one gets each of
// them once, and a target that is deleted makes way for the next one of its name.
func TestKeptDeadLettersGoOnce(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	must(t, a.DeclareExchange(ExchangeSpec{Name: "dlx", Type: "fanout", Durable: true}))
	n.quorum(a, "free")
	n.quorum(a, "full", "x-max-length", 0, "x-overflow", "reject-publish")
	n.quorum(a, "source", "x-dead-letter-strategy", "at-least-once", "x-overflow", "reject-publish", "x-dead-letter-exchange", "dlx")
	n.quorum(a, "only", "x-dead-letter-strategy", "at-least-once", "x-overflow", "reject-publish", "x-dead-letter-exchange", "",
		"x-dead-letter-routing-key", "full")
	for _, target := range []string{"free", "full"} {
		must(t, a.BindQueue(BindingSpec{Source: "dlx", Destination: target}))
	}
	for _, source := range []string{"source", "only"} {
		n.put(a, source, 1, 2, 3)
		n.reject(a, source, 3)
	}
	for want := 1; want <= 3; want++ {
		if got, _ := n.take(a, "free"); got != want {
			t.Fatalf("got message %d, want %d", got, want)
		}
	}
	kept := n.status(a, "source").DeadLetters + n.status(a, "only").DeadLetters
	_, err := a.DeleteQueue("full", false, false)
	must(t, err)
	testwait.Until(t, "the end of what one queue has", func() bool { return n.status(a, "source").DeadLetters == 0 })
	if s := n.status(a, "only"); kept != 6 || s.DeadLetters != 3 {
		t.Errorf("%d dead letters were kept, and %d are when their queue is gone; want 6 and 3", kept, s.DeadLetters)
	}
	n.quorum(a, "full")
	for want := 1; want <= 3; want++ {
		if got, _ := n.take(a, "full"); got != want {
			t.Fatalf("got message %d, want %d", got, want)
		}
	}
	if s := n.status(a, "free"); s.Ready != 0 {
		t.Errorf("%d messages came again", s.Ready)
	}
}

// TestKeptDeadLettersOutliveNode restarts a node whose dead letters wait for room.
func TestKeptDeadLettersOutliveNode(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	n.quorum(a, "target", "x-max-length", 1, "x-overflow", "reject-publish")
	n.put(a, "target", 0)
	n.quorum(a, "source", "x-dead-letter-strategy", "at-least-once", "x-overflow", "reject-publish", "x-dead-letter-exchange", "",
		"x-dead-letter-routing-key", "target", "x-message-ttl", 1)
	n.put(a, "source", 1, 2, 3)
	for range 2 {
		testwait.Until(t, "dead letters", func() bool { return n.status(a, "source").DeadLetters == 3 })
		n.restart()
		a = n.connect()
	}
	for want := range 4 {
		if got, _ := n.take(a, "target"); got != want {
			t.Fatalf("got message %d, want %d", got, want)
		}
	}
}

// TestKeptDeadLettersComeBack has a queue dead-letter to itself although it is full: what it has
// already needs no room.
func TestKeptDeadLettersComeBack(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	n.quorum(a, "source", "x-dead-letter-strategy", "at-least-once", "x-overflow", "reject-publish", "x-dead-letter-exchange", "",
		"x-dead-letter-routing-key", "source", "x-max-length", 2)
	n.put(a, "source", 1, 2)
	n.reject(a, "source", 2)
	for want := 1; want <= 2; want++ {
		if got, _ := n.take(a, "source"); got != want {
			t.Fatalf("got message %d, want %d", got, want)
		}
	}
}
