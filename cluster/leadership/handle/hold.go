package handle

import (
	"bytes"
	"math"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/budget"
)

// The publications that wait for an absent node take the node's budget for input in flight. Up to half
// of that share they cost their publishers nothing, so that those go on with other queues. Then they
// count against their publishers' own budgets, and beyond the share they stop their publishers. New
// connections could still add more, so beyond twice the share they are refused. A vhost that has little
// waiting is not stopped for the others, and such vhosts have a third share to themselves.

const (
	// heldOverhead is about how many bytes a publication and its next attempt need beside the messages.
	heldOverhead = 1 << 10
	// stopCharge uses up the budget of a publisher.
	stopCharge = math.MaxInt32
	// patiencePoll is how often Options.Patience is asked once PublishTimeout has passed.
	patiencePoll = time.Second
	// stuckTime is how long an answer may take during an outage before its publication has waited.
	stuckTime = time.Second
	// modestPart divides the share, and gives what counts as little for a vhost.
	modestPart = 8
)

// heldBytes sums publication.weight.
type heldBytes struct {
	mu      sync.Mutex
	all     int64
	byVHost map[string]int64
}

// add returns the new sums of the node and the vhost.
func (h *heldBytes) add(vhost string, n int) (all, own int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byVHost == nil {
		h.byVHost = make(map[string]int64)
	}
	h.all += int64(n)
	if h.byVHost[vhost] += int64(n); h.byVHost[vhost] == 0 {
		delete(h.byVHost, vhost)
	}
	return h.all, h.byVHost[vhost]
}

// SetVHost names the owner of the publications that wait. Call it before the handle is used.
func (q *Queue) SetVHost(name string) { q.vhost = name }

// AwaitLeader is the milder form of Abandon, for a leader that may return. Calls fail at once, but
// consumers stay and publications wait. It returns false if the leader has changed since turn.
func (q *Queue) AwaitLeader(turn uint64) bool {
	q.mu.Lock()
	current := q.turn == turn && q.phase.followsLeaders() && q.phase != phaseAbandoned
	if !current || q.phase == phaseAwaiting {
		q.mu.Unlock()
		return current
	}
	q.phase = phaseAwaiting
	q.former = 0 // its link has ended, so all settlements are for the next leader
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
	held, own := o.held.add(p.q.vhost, p.weight)
	switch share := o.Budget.Share(budget.InFlight); {
	case held <= share/2:
		p.advance = p.size
	case held <= share, own <= share/modestPart:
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
		o.held.add(p.q.vhost, -p.weight)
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
	if q.phase != phaseAwaiting {
		return false
	}
	held, own := q.opts.held.add(q.vhost, 0)
	share := q.opts.Budget.Share(budget.InFlight)
	return held > 3*share || held > 2*share && own > share/modestPart
}

// timeout returns how long publications and settlements may wait at present.
func (q *Queue) timeout() time.Duration {
	return max(q.opts.PublishTimeout, q.opts.Patience(q.replicated.Load()))
}

// stuck reports whether p may be waiting in a link to an awaited node that has not timed out yet.
func (p *publication) stuck() bool {
	return time.Since(p.since) > stuckTime && p.q.opts.Patience(false) > 0
}

// nextCheck returns when to look again at a request that has waited since then.
func (q *Queue) nextCheck(since time.Time) time.Duration {
	waited := time.Since(since)
	return max(q.opts.PublishTimeout-waited, min(q.timeout()-waited, patiencePoll))
}
