package frontend

import (
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/routing"
)

// Refusal says why a queue has not accepted messages.
type Refusal struct {
	Queue string
	// Full means that a length limit is reached. Otherwise the queue could not be reached or could
	// not store the messages, and may yet deliver them.
	Full bool
}

// Explainer is a Confirmer that tells its client why a message was refused.
type Explainer interface {
	Confirmer
	// Refused is called like Confirm and before it, or before the end of a Commit.
	Refused(seqs []uint64, why Refusal)
}

// explained returns a batch for one publication to q, which passes its result on to whole.
func (p *Publisher) explained(whole *queue.Batch, q *routing.Queue) *queue.Batch {
	part := &queue.Batch{First: whole.First, Last: whole.Last, Complete: func(b *queue.Batch) {
		if seqs := b.Refused(); len(seqs) > 0 {
			p.c.Out.Lock()
			p.explainer.Refused(seqs, Refusal{q.Def.Name, b.Result() == queue.Refused})
			p.c.Out.UnlockForFlush()
			whole.Refuse(seqs...)
		}
		whole.Done()
	}}
	part.Add()
	return part
}

// Routed reports whether the message of the last successful Finish has a queue to go to.
func (p *Publisher) Routed() bool { return !p.route.unheard }
