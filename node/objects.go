package node

import (
	"cmp"
	"iter"
	"slices"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/frontend"
)

// objects implements metrics.Objects.
type objects struct {
	*cluster.Broker
	*frontend.Server
	admin *admin.Server
}

// ConsumerCapacity implements metrics.Objects.
func (o objects) ConsumerCapacity(id uint64, consumers int) float64 {
	return o.admin.ConsumerCapacity(id, consumers)
}

// QueueTotals implements metrics.Objects.
func (o objects) QueueTotals(id uint64) msgstat.Counts {
	if g := o.Gauge(id); g != nil {
		return g.Totals()
	}
	return msgstat.Counts{}
}

// QueueWaits implements metrics.Objects.
func (o objects) QueueWaits(id uint64) queue.Waits {
	if g := o.Gauge(id); g != nil {
		return g.Waits()
	}
	return queue.Waits{}
}

// QueuePaused implements metrics.Objects.
func (o objects) QueuePaused(id uint64) bool {
	q := o.State().QueueByID(id)
	return q != nil && q.Paused
}

// LedStreams implements metrics.Objects.
func (o objects) LedStreams(yield func(*meta.Queue, stream.Response) bool) {
	if !slices.ContainsFunc(slices.Collect(o.State().ReplicaGroups()), func(g *meta.ReplicaGroup) bool { return g.Streams }) {
		return // spares a cluster without streams the walk over all queues
	}
	var led []*meta.Queue
	for q := range o.LedQueues() {
		if q.IsStream() {
			led = append(led, q)
		}
	}
	slices.SortFunc(led, func(a, b *meta.Queue) int { return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name)) })
	for _, q := range led {
		if s := o.StreamEngine(q.ID); s != nil && !yield(q, s.Describe()) {
			return
		}
	}
}

// Copies implements metrics.Objects.
func (o objects) Copies() iter.Seq2[*meta.Queue, replica.Standing] {
	return func(yield func(*meta.Queue, replica.Standing) bool) {
		state, members := o.State(), map[uint64]replica.Standing{}
		for g := range state.ReplicaGroups() {
			if s, ok := o.Leaders().Replicas().Standing(g.ID); ok {
				members[g.ID] = s
			}
		}
		for q := range state.Queues() {
			if s, ok := members[q.Group]; ok && !yield(q, s) {
				return
			}
		}
	}
}

// Inflows implements metrics.Objects.
func (o objects) Inflows(yield func(*meta.Queue, *routing.Inflow) bool) {
	for q := range o.State().Queues() {
		if !yield(q, o.Inflow(q)) {
			return
		}
	}
}
