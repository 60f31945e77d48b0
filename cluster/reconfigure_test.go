package cluster

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
)

// startWithLetterRoute starts a node whose queue "source" has the message 7, and by a policy a
// dead-letter route to "target".
func startWithLetterRoute(t *testing.T) (*testNode, *Access, *queue.Queue) {
	n := startNode(t)
	a := n.connect()
	must(t, a.DeclareExchange(ExchangeSpec{Name: "dlx", Type: "fanout", Durable: true}))
	for _, name := range []string{"source", "target"} {
		_, err := a.DeclareQueue(QueueSpec{Name: name, Durable: true})
		must(t, err)
	}
	must(t, a.BindQueue(BindingSpec{Source: "dlx", Destination: "target"}))
	n.governSource(`{"dead-letter-exchange": "dlx"}`)
	n.put(a, "source", 7)
	return n, a, n.engines.get(n.queue("source").ID).queue
}

func (n *testNode) governSource(definition string) {
	n.t.Helper()
	must(n.t, n.putPolicy(meta.Policy{VHost: "/", Name: "p", Pattern: "^source$", ApplyTo: "queues", Definition: []byte(definition)}))
}

// The letter waits while its queue loses the exchange, and while its target is replaced.
func TestHeldLettersTakeTheirFormerRoute(t *testing.T) {
	t.Parallel()
	n, a, source := startWithLetterRoute(t)
	source.PauseTransit(time.Hour)
	n.reject(a, "source", 1)
	n.governSource(`{"max-length": 10}`)
	must(t, a.DeleteExchange("dlx", false))
	_, err := a.DeleteQueue("target", false, false)
	must(t, err)
	_, err = a.DeclareQueue(QueueSpec{Name: "target", Durable: true})
	must(t, err)
	source.PauseTransit(0)
	if got, r := n.take(a, "target"); got != 7 || string(r.Exchange) != "dlx" {
		t.Errorf("got message %d from %q, want 7 from dlx", got, r.Exchange)
	}
}

// The engine is two changes behind when a message dies.
func TestLettersTakeTheRouteOfTheirEnginesSettings(t *testing.T) {
	t.Parallel()
	n, a, source := startWithLetterRoute(t)
	p, _, ok, err := source.Get(false)
	if !ok {
		t.Fatal("no message: ", err)
	}
	busy, resume := make(chan struct{}), make(chan struct{})
	go source.Settle(&queue.Settlement{Handle: source, Outcome: queue.Ack, Done: func() {
		close(busy)
		<-resume
	}})
	<-busy
	source.Settle(&queue.Settlement{Handle: source, Outcome: queue.Drop, Ranges: []queue.Range{{First: p.First, Last: p.First}}})
	n.governSource(`{"max-length": 10}`)
	n.governSource(`{"max-length": 20}`)
	close(resume)
	if got, _ := n.take(a, "target"); got != 7 {
		t.Errorf("got message %d, want 7", got)
	}
}
