package protocolsuite

import (
	"fmt"
	"regexp"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
)

// deliveryRate checks that a consumer with room waits for max-delivery-rate, and follows its change.
// Readers of streams must be exempt.
func deliveryRate(n *Node, d Driver, queue string) {
	setRate := func(rate string) {
		_, err := n.Broker.Cluster().Propose(n.t.Context(), meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: "rate", ApplyTo: "queues",
			Pattern: regexp.QuoteMeta(queue), Definition: fmt.Appendf(nil, `{"max-delivery-rate": %q}`, rate)}})
		n.must(err)
	}
	setRate("1/h")
	c := n.consumer(d, queue, 3)
	n.must(n.dial(d, "guest").Publish(queue, small, 3))
	n.expect(c, small, 1)
	if !d.Streams {
		if ready := n.declare(cluster.QueueSpec{Name: queue, Passive: true}); ready != 2 {
			n.t.Errorf("%d messages wait, want 2", ready)
		}
		setRate("1000/s")
	}
	n.expect(c, small, 2)
}
