package cluster

import (
	"fmt"
	"testing"

	"github.com/brokerd/brokerd/cluster/cost"
)

func TestObjectsKeepToTheirShare(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.addVHost("modest")
	open := func(vhost, text string) *Access {
		t.Helper()
		n.conns++
		a, err := n.Open(n.identity("guest"), vhost, n.conns)
		want(t, err, text)
		return a
	}
	idle := n.usage.objects.Held("/")
	greedy, why := open("/", ""), fmt.Sprintf(shareUsedUp, "/")
	old := BindingSpec{Source: "amq.topic", Destination: "amq.direct", RoutingKey: "a.b"}
	must(t, greedy.BindExchange(old))
	if got := n.usage.objects.Held("/") - idle - cost.Connection - cost.Greeting; got < 768+cost.Word {
		t.Errorf("a binding counts for %d bytes", got)
	}
	must(t, greedy.CountConsumers(int(n.Broker.opts.Memory.Budget()*9/10/cost.Consumer)))
	want(t, greedy.CountConsumers(1), "NOT_ALLOWED - consumer refused: "+why)
	want(t, greedy.OpenChannel(), "NOT_ALLOWED - channel refused: "+why)
	open("/", "NOT_ALLOWED - connection refused: "+why)
	_, err := greedy.DeclareQueue(QueueSpec{Name: "q", Durable: true})
	want(t, err, "PRECONDITION_FAILED - cannot declare queue 'q': "+why)
	want(t, greedy.DeclareExchange(ExchangeSpec{Name: "x", Type: "direct"}), "PRECONDITION_FAILED - cannot declare exchange 'x': "+why)
	must(t, greedy.BindExchange(old))
	must(t, greedy.UnbindExchange(old))
	want(t, greedy.BindExchange(old), "PRECONDITION_FAILED - cannot bind 'amq.direct': "+why)

	modest := open("modest", "")
	must(t, modest.OpenChannel())
	_, err = modest.DeclareQueue(QueueSpec{Name: "q", Durable: true})
	must(t, err)
	modest.Close()
	if greedy.Close(); n.usage.objects.Held("/") != idle {
		t.Errorf("a closed connection holds %d bytes", n.usage.objects.Held("/")-idle)
	}
}

func TestShareRefusesOnlyWhileMemoryIsShort(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.addVHost("modest")
	large, err := n.Open(n.identity("guest"), "/", 1)
	must(t, err)
	defer large.Close()
	modest, err := n.Open(n.identity("guest"), "modest", 2)
	must(t, err)
	defer modest.Close()
	pool, refused := n.usage.objects, "NOT_ALLOWED - channel refused: "+fmt.Sprintf(shareUsedUp, "/")
	wholePool := int(pool.Size() / cost.Consumer)

	pool.Lend(3 * pool.Size())
	must(t, large.CountConsumers(2*wholePool))
	must(t, large.OpenChannel())

	pool.Lend(0)
	want(t, large.OpenChannel(), refused)
	must(t, modest.DeclareExchange(ExchangeSpec{Name: "x", Type: "direct"}))
	must(t, large.CountConsumers(-wholePool))
	pool.Lend(-1)
	want(t, large.OpenChannel(), refused) // what it gives back is not lent again

	pool.Lend(cost.Channel)
	must(t, large.OpenChannel())
	want(t, large.OpenChannel(), refused) // a loan ends with the memory that was measured
}
