package protocolsuite

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// publishHeld starts to publish, and returns once the server holds the messages back for reason.
func (n *Node) publishHeld(p Client, queue string, count int, reason string) <-chan error {
	done := make(chan error, 1)
	go func() { done <- p.Publish(queue, small, count) }()
	testwait.Until(n.t, "held back by "+reason, func() bool {
		held, _ := n.Server.Held()
		return len(held) == 1 && strings.Contains(held[0].Reason, reason)
	})
	return done
}

// quotas checks that each quota holds a publisher back until it is lifted, and loses nothing.
func quotas(n *Node, d Driver, queue string) {
	const count = 300
	p := n.dial(d, "guest")
	for _, limit := range []cluster.Limit{cluster.MaxPublishRate, cluster.MaxPublishBytesRate, cluster.MaxStoredBytes} {
		before, begin := n.ready(queue), time.Now()
		n.must(n.Broker.Admin().SetVHostLimits(n.t.Context(), "/", cluster.Limits{limit: 1}))
		done := n.publishHeld(p, queue, count, string(limit))
		if got := n.ready(queue) - before; got > 2+int(time.Since(begin).Seconds()) {
			n.t.Errorf("%d messages passed a %s of 1", got, limit)
		}
		n.must(n.Broker.Admin().SetVHostLimits(n.t.Context(), "/", nil))
		n.must(<-done)
	}
	n.expect(n.consumer(d, queue, 0), small, 3*count)
}

// blockPublish checks that a full queue holds its publisher back until a consumer makes room.
func blockPublish(n *Node, d Driver, queue string) {
	if d.Streams {
		n.t.Skip("streams have no overflow mode")
	}
	const length, count = 20, 600
	n.blockAt(queue, length)
	done := n.publishHeld(n.dial(d, "guest"), queue, count, "is full")
	testwait.Until(n.t, "exactly full", func() bool { return n.ready(queue) == length })
	n.expect(n.consumer(d, queue, 0), small, count)
	n.must(<-done)
}

// blockAt makes a queue hold its publishers back at a length.
func (n *Node) blockAt(queue string, length int) {
	_, err := n.Broker.Cluster().Propose(n.t.Context(), meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: "blocking", ApplyTo: "queues",
		Pattern: regexp.QuoteMeta(queue), Definition: fmt.Appendf(nil, `{"overflow": "block-publish", "max-length": %d}`, length)}})
	n.must(err)
}
