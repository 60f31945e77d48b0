package cluster

import (
	"slices"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// publishIDs publishes persistent messages with a deduplication header each, and waits until they
// are confirmed.
func publishIDs(t *testing.T, h queue.Handle, ids ...string) {
	t.Helper()
	done := make(chan []uint64, 1)
	p := &queue.Publication{Batch: &queue.Batch{First: 1, Last: uint64(len(ids)), Complete: func(b *queue.Batch) { done <- b.Refused() }}}
	for _, id := range ids {
		properties := wire.Properties{Headers: table("x-deduplication-header", id), DeliveryMode: 2}
		p.Block.Append(&block.Record{Flags: block.Persistent, RoutingKey: []byte("q"), Properties: properties.Append(nil)})
	}
	p.Batch.Add()
	h.Publish(p)
	if refused := <-done; len(refused) > 0 {
		t.Fatalf("refused: %v", refused)
	}
}

// A queue drops what it has had, before and after a restart.
func TestQueueDeduplication(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	s := QueueSpec{Name: "q", Durable: true, Arguments: table("x-message-deduplication", true, "x-cache-size", 2)}
	_, err := a.DeclareQueue(s)
	must(t, err)
	messages := func(want int) {
		t.Helper()
		info, err := a.DeclareQueue(s)
		must(t, err)
		if info.Messages != want {
			t.Fatalf("%d messages, want %d", info.Messages, want)
		}
	}
	h, err := a.QueueForRead("q")
	must(t, err)
	publishIDs(t, h, "a", "b", "a")
	publishIDs(t, h, "b", "", "")
	messages(4)
	n.restart()
	a = n.connect()
	h, err = a.QueueForRead("q")
	must(t, err)
	publishIDs(t, h, "a", "b")
	messages(4)
	publishIDs(t, h, "c", "a")
	messages(6)
	s.Arguments = table("x-message-deduplication", true, "x-cache-size", 3)
	_, err = a.DeclareQueue(s)
	want(t, err, "PRECONDITION_FAILED - inequivalent arg 'x-cache-size' for queue 'q' in vhost '/': received '3' but current is '2'")
}

// An exchange drops what it has had, before and after a restart, until it is deleted.
func TestExchangeDeduplication(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	s := ExchangeSpec{Name: "x", Type: "topic", Durable: true, Arguments: table("x-message-deduplication", true)}
	must(t, a.DeclareExchange(s))
	must(t, a.DeclareExchange(ExchangeSpec{Name: "plain", Type: "topic", Durable: true, Arguments: table("x-message-deduplication", false)}))
	if a.Routes().Exchange("plain").Sequencer() != nil {
		t.Error("an exchange without deduplication has a sequencer")
	}
	q := QueueSpec{Name: "q", Durable: true}
	bind := func() {
		t.Helper()
		_, err := a.DeclareQueue(q)
		must(t, err)
		must(t, a.BindQueue(BindingSpec{Source: "x", Destination: "q", RoutingKey: "#"}))
	}
	total := 0
	take := func(fresh int, ids ...string) {
		t.Helper()
		publishIDs(t, a.Routes().Exchange("x").Sequencer().Handle, ids...)
		total += fresh
		info, err := a.DeclareQueue(q)
		must(t, err)
		if info.Messages != total {
			t.Fatalf("%d messages after %q, want %d", info.Messages, ids, total)
		}
	}
	bind()
	take(2, "a", "b", "a")
	n.restart()
	a = n.connect()
	take(1, "a", "b", "c")
	must(t, a.DeleteExchange("x", false))
	must(t, a.DeclareExchange(s))
	bind()
	take(1, "a") // a new exchange does not know what an old one has had
	n.restart()
	a = n.connect()
	take(1, "a", "b")
	must(t, a.DeleteExchange("x", false))
	n.restart()
	for id, r := range n.store.Recovered() {
		if slices.ContainsFunc(r.States, func(s block.State) bool { return s.Desc.Base != block.BooksState }) {
			t.Errorf("the log kept %d records of %d", len(r.States), id)
		}
	}
}

// An exchange that is from before there were sequencers gets one when the node starts.
func TestSequencerIsGiven(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	s := ExchangeSpec{Name: "x", Type: "fanout", Durable: true, Arguments: table("x-message-deduplication", true)}
	x := a.newExchange(&s)
	x.Sequencer = ""
	n.propose(meta.DeclareExchange{Exchange: x})
	if a.Routes().Exchange("x").Sequencer() != nil {
		t.Fatal("it has a sequencer")
	}
	n.restart()
	a = n.connect()
	_, err := a.DeclareQueue(QueueSpec{Name: "q", Durable: true})
	must(t, err)
	must(t, a.BindQueue(BindingSpec{Source: "x", Destination: "q"}))
	publishIDs(t, a.Routes().Exchange("x").Sequencer().Handle, "a", "a")
	info, err := a.DeclareQueue(QueueSpec{Name: "q", Durable: true})
	must(t, err)
	if info.Messages != 1 {
		t.Errorf("%d messages, want 1", info.Messages)
	}
}

// A sequencer takes nothing from other nodes while they know of more bindings than it does. A
// change that was refused makes nobody know more.
func TestSequencerIsUpToDate(t *testing.T) {
	n := startLinked(t, "n1")
	_, err := n.cluster.Propose(t.Context(), meta.PutNode{Node: meta.Node{Name: "n2"}})
	must(t, err)
	a, err := n.Open(n.identity("guest"), "/", 1)
	must(t, err)
	must(t, a.DeclareExchange(ExchangeSpec{Name: "x", Type: "fanout", Arguments: table("x-message-deduplication", true)}))
	_, err = a.DeclareQueue(QueueSpec{Name: "q"})
	must(t, err)
	must(t, a.BindQueue(BindingSpec{Source: "x", Destination: "q"}))
	g := n.QueueEngine(a.Routes().Exchange("x").Sequencer().Handle.ID())
	// meanwhile runs look while another node says that it has applied so much.
	meanwhile := func(applied uint64, look func()) {
		n.cluster.Linked("n2", true)
		n.cluster.Noticed("n2", &peerv1.Notice{Applied: &peerv1.Applied{Index: applied}})
		look()
		n.cluster.Linked("n2", false)
	}
	before := n.cluster.Meta().State().Index()
	if a.DeleteExchange("x", true) == nil {
		t.Fatal("an exchange in use was deleted")
	}
	now := n.cluster.Meta().State().Index()
	if now == before {
		t.Fatal("the refused change is not in the log")
	}
	meanwhile(now, func() {
		if n.leaders.Led(g.ID()) != g {
			t.Error("after a refused change another node does not find the sequencer at once")
		}
	})
	meanwhile(now+1, func() {
		if n.leaders.Led(g.ID()) != nil {
			t.Error("another node that is ahead finds the sequencer at once")
		}
		if h, err := n.leaders.AwaitLed(t.Context(), g.ID()); h != g || err != nil {
			t.Errorf("once this node has caught up: %v, %v", h, err)
		}
	})
}
