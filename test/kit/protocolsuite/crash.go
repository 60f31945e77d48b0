package protocolsuite

import (
	"regexp"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// crashingConsumer checks that the delivery limit takes only the message on which consumers end.
func crashingConsumer(n *Node, d Driver, queue string) {
	if d.Streams {
		n.t.Skip("the protocol has no acknowledgements")
	}
	_, err := n.Broker.Cluster().Propose(n.t.Context(), meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: "crash", ApplyTo: "queues",
		Pattern: regexp.QuoteMeta(queue), Definition: []byte(`{"delivery-limit": 1}`)}})
	n.must(err)
	n.must(n.dial(d, "guest").Publish(queue, small, 3))
	for _, round := range []struct{ held, left int }{{3, 3}, {1, 2}} {
		c := n.consumer(d, queue, 0)
		n.expect(c, small, round.held)
		if got := n.ready(queue); got != 3-round.held {
			n.t.Fatalf("the consumer holds %d messages, want %d", 3-got, round.held)
		}
		c.Close()
		testwait.Until(n.t, "requeued", func() bool { return n.ready(queue) == round.left })
	}
	c := n.consumer(d, queue, 0)
	for range 2 {
		n.expect(c, small, 1)
		n.must(c.Settle(true))
	}
}
