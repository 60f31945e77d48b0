package cluster

import (
	"fmt"
	"testing"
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
	greedy, why := open("/", ""), fmt.Sprintf(shareUsedUp, "/")
	must(t, greedy.CountConsumers(int(n.Broker.opts.Memory.Budget()*9/10/consumerCost)))
	want(t, greedy.CountConsumers(1), "NOT_ALLOWED - consumer refused: "+why)
	want(t, greedy.OpenChannel(), "NOT_ALLOWED - channel refused: "+why)
	open("/", "NOT_ALLOWED - connection refused: "+why)
	_, err := greedy.DeclareQueue(QueueSpec{Name: "q", Durable: true})
	want(t, err, "PRECONDITION_FAILED - cannot declare queue 'q': "+why)

	modest := open("modest", "")
	must(t, modest.OpenChannel())
	_, err = modest.DeclareQueue(QueueSpec{Name: "q", Durable: true})
	must(t, err)
	modest.Close()
	if greedy.Close(); n.usage.objects.Held("/") != 0 {
		t.Errorf("a closed connection holds %d bytes", n.usage.objects.Held("/"))
	}
}
