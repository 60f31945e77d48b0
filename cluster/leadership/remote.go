package leadership

import (
	"context"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Led returns the engine that serves another node's request, or nil if this node does not lead the
// queue. It also returns nil for an exchange's sequencer while this node's metadata lags, because
// it could miss bindings that the caller has seen; see AwaitLed. Lag is judged by the applied
// indexes that nodes report, since the index of Cluster.State does not advance on a rejected
// command.
func (l *Leaders) Led(id uint64) queue.Handle {
	if e := l.queues.get(id); e != nil && !(e.def.Role() == meta.RoleDeduplication && (l.cluster.Behind() || !l.cluster.Current())) {
		return e.engine.Running()
	}
	return nil
}

// AwaitLed is like Led, but lets this node's metadata catch up before it gives up. It returns nil,
// nil if the queue does not exist, and an error if another node leads it or the metadata cannot be
// read.
func (l *Leaders) AwaitLed(ctx context.Context, id uint64) (queue.Handle, error) {
	if h := l.Led(id); h != nil {
		return h, nil
	}
	if !tasks.Await(l.cluster.Opened(), ctx.Done()) {
		return nil, ctx.Err()
	}
	if !tasks.Await(l.recovered, ctx.Done()) { // the engines have been started
		return nil, ctx.Err()
	}
	// Try without the metadata first: it may lack a majority while the group has one.
	if h := l.ledReplicated(id); h != nil && l.Led(id) != nil {
		return h, nil
	}
	if err := l.cluster.Meta().ReadIndex(ctx); err != nil {
		return nil, err
	}
	if e := l.queues.get(id); e != nil {
		return e.engine.Running(), nil
	}
	if h := l.ledReplicated(id); h != nil {
		return h, nil
	}
	if l.cluster.State().QueueByID(id) == nil {
		return nil, nil
	}
	return nil, errNotLed
}

// ledReplicated returns the engine of a quorum queue that this node leads, or nil.
func (l *Leaders) ledReplicated(id uint64) queue.Handle {
	if q := l.cluster.State().QueueByID(id); q != nil && q.Group != 0 {
		return l.replicas.Led(q)
	}
	return nil
}

// Bar is peer.Service.Bar.
func (l *Leaders) Bar(nodes []string, holds func() bool) (linked []string) {
	if l.network == nil {
		return nil
	}
	return l.service.Bar(nodes, holds)
}
