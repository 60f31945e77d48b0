package cluster

import (
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

// The arguments and the policy keys that choose a new queue's leader (docs/behaviour.md 5).
// A leader locator overrides the older master locator.
const (
	argLocator          = "x-queue-leader-locator"
	argMasterLocator    = "x-queue-master-locator"
	policyLocator       = "queue-leader-locator"
	policyMasterLocator = "queue-master-locator"
	clientLocal         = "client-local"
)

// balanced reports whether a queue is to be led by the node with the fewest queues: by its
// arguments, else by a policy, else by the configuration.
func (a *Access) balanced(q *meta.Queue, args wire.Table) bool {
	for _, key := range []string{argLocator, argMasterLocator} {
		if v, ok := args.Get(key); ok && v.Kind == wire.KindString {
			return v.Str != clientLocal
		}
	}
	effective := a.policies().ForQueue(q.Name, q.Type)
	for _, key := range []string{policyLocator, policyMasterLocator} {
		if v, ok := effective.Get(key); ok {
			return v.Text != clientLocal
		}
	}
	return a.broker.opts.Balanced
}
