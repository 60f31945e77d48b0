package leadership

import (
	"context"

	"github.com/brokerd/brokerd/amqp/queue"
)

// Led returns the engine of a queue for another node, nil if this node does not lead it as far as it knows, or if it is a sequencer, which
// has to route messages by bindings that the other node may know of and this one does not yet: see AwaitLed. How far nodes are is compared by
// what they have applied, as they tell it: the index of Cluster.State stays behind with each change that was refused.
func (l *Leaders) Led(id uint64) queue.Handle {
	if e := l.queues.get(id); e != nil && !(e.def.Sequences() && l.cluster.Behind()) {
		return e.queue
	}
	return nil
}

// AwaitLed is Led for a queue that another node knows to be led here: it returns once this node has applied what the cluster had agreed
// on before the call. The error says that it cannot tell whether it leads the queue.
func (l *Leaders) AwaitLed(ctx context.Context, id uint64) (queue.Handle, error) {
	if h := l.Led(id); h != nil {
		return h, nil
	}
	select {
	case <-l.cluster.Opened():
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case <-l.recovered: // until then the engines are being started
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if h := l.ledReplicated(id); h != nil && l.Led(id) != nil { // the group has a majority, the cluster may have none
		return h, nil
	}
	if err := l.cluster.Meta().ReadIndex(ctx); err != nil {
		return nil, err
	}
	if e := l.queues.get(id); e != nil {
		return e.queue, nil
	}
	if h := l.ledReplicated(id); h != nil {
		return h, nil
	}
	if l.cluster.State().QueueByID(id) == nil {
		return nil, nil
	}
	return nil, errNotLed
}

// ledReplicated returns the engine of a queue of a group that this node leads, nil if it is none.
func (l *Leaders) ledReplicated(id uint64) queue.Handle {
	if q := l.cluster.State().QueueByID(id); q != nil && q.Group != 0 {
		return l.replicas.Led(q)
	}
	return nil
}
