package handle

import (
	"bytes"
	"math"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/budget"
)

// The publications that wait for a silent node take the node's budget for input in flight. Up to half
// of that share they cost their publishers nothing, so that those go on with other queues. Then they
// count against their publishers' own budgets, and beyond the share they stop their publishers. New
// connections could still add more, so beyond twice the share they are refused.

const (
	// heldOverhead is about how many bytes a publication and its next attempt need beside the messages.
	heldOverhead = 1 << 10
	// stopCharge uses up the budget of a publisher.
	stopCharge = math.MaxInt32
	// patiencePoll is how often Options.Patience is asked once PublishTimeout has passed.
	patiencePoll = time.Second
)

// Hold is the milder form of Abandon, for a leader that may return. Calls fail at once, but consumers
// stay and publications wait. It returns false if the leader has changed since turn.
func (q *Queue) Hold(turn uint64) bool {
	q.mu.Lock()
	current := q.turn == turn && q.ended == nil && !q.yielded && !q.abandoned
	if !current || q.holding {
		q.mu.Unlock()
		return current
	}
	q.holding, q.former = true, 0 // its link has ended, so all settlements are for the next leader
	var held []*publication
	for _, p := range q.senderSequence.open[q.senderSequence.off:] {
		if !p.answered && p.weight == 0 {
			p.hold()
			held = append(held, p)
		}
	}
	q.change.Wake()
	q.mu.Unlock()
	for _, p := range held {
		p.settleBudget()
	}
	return true
}

// hold prepares p for a long wait. Queue.mu is held, and settleBudget must follow.
func (p *publication) hold() {
	o, arena := p.q.opts, p.block.Records
	p.block.Records, p.client.Block.Records = bytes.Clone(arena), nil
	block.PutArena(arena)
	p.weight = heldOverhead + p.size + len(arena) // send copies the records
	switch held, share := o.held.Add(int64(p.weight)), o.Budget.Share(budget.InFlight); {
	case held <= share/2:
		p.advance = p.size
	case held <= share:
		p.advance = p.size - p.weight
	default:
		p.advance = -stopCharge
	}
	o.Budget.Count(budget.InFlight, p.counted())
}

// counted returns the part of the weight that the publisher's budget does not report to the node's.
func (p *publication) counted() int64 { return int64(p.weight - p.size + max(p.advance, 0)) }

// release undoes hold, if that was called.
func (p *publication) release() {
	if o := p.q.opts; p.weight > 0 {
		o.held.Add(-int64(p.weight))
		o.Budget.Count(budget.InFlight, -p.counted())
	}
}

// settleBudget passes the result of due to the publisher.
func (p *publication) settleBudget() {
	p.q.mu.Lock()
	n := p.due()
	p.q.mu.Unlock()
	if n != 0 {
		p.client.Flow.Done(n)
	}
}

// overflows reports whether a new publication would have to wait, and there is no room. mu is held.
func (q *Queue) overflows() bool {
	return q.holding && q.opts.held.Load() > 2*q.opts.Budget.Share(budget.InFlight)
}

// timeout returns how long publications and settlements may wait at present.
func (q *Queue) timeout() time.Duration {
	return max(q.opts.PublishTimeout, q.opts.Patience(q.replicated.Load()))
}

// nextCheck returns when to look again at a request that has waited since then.
func (q *Queue) nextCheck(since time.Time) time.Duration {
	waited := time.Since(since)
	return max(q.opts.PublishTimeout-waited, min(q.timeout()-waited, patiencePoll))
}
