package groups

import (
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/leadership/handle"
)

// local is the handle.Leader for a quorum queue that this node leads. It starts the engine on
// demand.
type local struct {
	ledGroup *ledGroup
	id       uint64
}

var _ handle.Leader = local{}

func (t *ledGroup) handle(id uint64) handle.Leader { return local{t, id} }

func (l local) queue() queue.Handle {
	if e := l.ledGroup.engine(l.id); e != nil {
		return e
	}
	return handle.Unavailable{Number: l.id, Err: queue.ErrUnavailable}
}

func (l local) ID() uint64 { return l.id }

func (l local) Publish(p *queue.Publication) { l.queue().Publish(p) }

func (l local) Settle(s *queue.Settlement) { l.queue().Settle(s) }

func (l local) Consume(c *queue.Consumer) error { return l.queue().Consume(c) }

func (l local) Cancel(c *queue.Consumer) { l.queue().Cancel(c) }

func (l local) Wake(c *queue.Consumer) { l.queue().Wake(c) }

func (l local) Get(noAck bool) (queue.Piece, int, bool, error) { return l.queue().Get(noAck) }

func (l local) Purge() (int, error) { return l.queue().Purge() }

func (l local) Touch() { l.queue().Touch() }

func (l local) Status() (queue.Status, error) { return l.queue().Status() }

func (l local) PrepareDelete(ifUnused, ifEmpty bool) (int, error) {
	return l.queue().PrepareDelete(ifUnused, ifEmpty)
}

func (l local) Resume() { l.queue().Resume() }

func (l local) Drop() {}

func (l local) Claim(held []queue.Range) (void, taken []queue.Range, err error) {
	if e := l.ledGroup.engine(l.id); e != nil {
		return e.Claim(held)
	}
	return nil, nil, queue.ErrUnavailable
}

func (l local) Query(c *queue.Consumer, r queue.Query) (queue.Answer, error) {
	return queue.Ask(l.queue(), c, r)
}
