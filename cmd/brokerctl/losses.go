package main

import (
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"

	"github.com/brokerd/brokerd/admin/client/output"
)

// removed prints what went with a node.
func (c *call) removed(node string, r *adminv1.RemoveNodeResponse) error {
	lost := []output.Object{}
	for _, l := range r.GetLost() {
		lost = append(lost, output.Object{{Name: "what", Value: l.GetWhat()}, {Name: "name", Value: l.GetName()},
			{Name: "vhost", Value: l.GetVhost()}})
	}
	return c.done(output.Object{{Name: "node", Value: node}, {Name: "queues_lost", Value: r.GetQueuesLost()}, {Name: "lost", Value: lost}},
		"removed node %q; %d queues went with it", node, r.GetQueuesLost())
}

// warnLost names what went with a node, on standard error.
func (c *call) warnLost(r *adminv1.RemoveNodeResponse) {
	for _, l := range r.GetLost() {
		what := l.GetWhat()
		if what != "queue" && what != "exchange" {
			what = "the " + what + " of exchange"
		}
		c.warn("lost with the node: %s %q in virtual host %q", what, l.GetName(), l.GetVhost())
	}
}
