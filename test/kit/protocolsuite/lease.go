package protocolsuite

import (
	"regexp"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// lease checks that a message outlives a late acknowledgement, and that its consumer goes on.
// Subscribers of topics and streams must be exempt.
func lease(n *Node, d Driver, queue string) {
	_, err := n.Broker.Cluster().Propose(n.t.Context(), meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: "lease", ApplyTo: "queues",
		Pattern: regexp.QuoteMeta(queue), Definition: []byte(`{"ack-lease": 1}`)}})
	n.must(err)
	c := n.consumer(d, queue, 1)
	n.must(n.dial(d, "guest").Publish(queue, small, 1))
	n.expect(c, small, 1)
	status := func() frontend.ConsumerStatus {
		return n.Server.ConsumerStatuses(func(frontend.Connection) bool { return true })[0]
	}
	if d.Streams || d.Topics {
		if got := status().Lease; got != 0 {
			n.t.Errorf("a lease of %v, want none", got)
		}
		return
	}
	testwait.Until(n.t, "expired", func() bool { return status().Expired > 0 })
	n.must(c.Settle(true))
	if m := n.expect(c, small, 1); !m.Redelivered {
		n.t.Error("the message is not marked as redelivered")
	}
}
