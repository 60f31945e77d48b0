package queue

import (
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/dedup"
)

// A queue with Router.Forward stores no messages. It filters the publishes of a deduplicating
// exchange and forwards the new ones. It is a queue so that it has one leader, one order, and state
// that moves between nodes.

// forwarder is the state of such a queue. While the queue is open, publishers forward on their own
// goroutines, so that their later publishes to other exchanges cannot overtake. At other times
// publications go through the inbox.
type forwarder struct {
	q         *Queue
	sequencer *dedup.Sequencer

	// mu is read-locked while a publication is forwarded or pushed to the inbox. The runner changes
	// open under the write lock. It sets open only if the inbox is empty, which keeps the order. A
	// publisher that finds the routes outdated clears it.
	mu   sync.RWMutex
	open atomic.Bool
	held []*Publication // wait for current routes; the runner owns it

	// inFlight counts forwarded publications without an answer. The runner sets awaited and then
	// reads inFlight. An answer decrements inFlight and then reads awaited. So at least one sees
	// the other.
	inFlight atomic.Int64
	awaited  atomic.Bool

	numbering sync.Mutex
	numbers   map[uint64]origin // by publishing node; guarded by numbering
}

// follows reports whether p continues its sender's numbers. A gap means that an earlier publication
// was refused in transit and will be resent.
func (g *forwarder) follows(p *Publication) bool {
	from := p.Origin
	if from == nil || !from.Publisher {
		return true
	}
	g.numbering.Lock()
	defer g.numbering.Unlock()
	o := g.numbers[from.sender()]
	if o.run != from.Run {
		o = origin{run: from.Run}
	}
	o.taken = max(o.taken, from.Open-1)
	if from.First-from.Missing > o.taken+1 {
		return false
	}
	o.taken = from.First + uint64(p.Block.Count) - 1
	if g.numbers == nil {
		g.numbers = make(map[uint64]origin)
	}
	g.numbers[from.sender()] = o
	return true
}

func newForwarder(q *Queue) *forwarder {
	o := &q.opts
	if !o.Durable {
		return &forwarder{q: q, sequencer: dedup.NewSequencer(*o.Deduplication, nil, o.LogID, o.states(), o.Clock)}
	}
	s := dedup.NewSequencer(*o.Deduplication, o.Log, o.LogID, o.states(), o.Clock)
	if o.Replicated {
		s.KeepAll()
	}
	return &forwarder{q: q, sequencer: s}
}

// publish implements Queue.Publish.
func (g *forwarder) publish(p *Publication) {
	if !g.follows(p) {
		p.Answer(ErrUnavailable)
		return
	}
	g.mu.RLock()
	defer g.mu.RUnlock()
	if outdated := g.q.opts.Router.Outdated; outdated != nil && g.open.Load() && outdated(func() {}) {
		g.open.Store(false)
	}
	if g.open.Load() {
		g.forward(p)
	} else {
		g.q.post(&item{pub: p})
	}
}

// take forwards a publication from the inbox, or holds it while the routes are outdated.
func (g *forwarder) take(p *Publication) {
	if len(g.held) > 0 || g.q.deadLetters.routesOutdated() {
		g.held = append(g.held, p)
	} else {
		g.forward(p)
	}
}

// release forwards what is held if the routes are current, and answers it if the queue has ended.
func (g *forwarder) release() {
	q, held := g.q, g.held
	if len(held) == 0 || (!q.life.ended() && q.deadLetters.routesOutdated()) {
		return
	}
	g.held = nil
	for _, p := range held {
		if q.life.ended() {
			q.publish(p)
		} else {
			g.forward(p)
		}
	}
}

// forward passes p to Router.Forward.
func (g *forwarder) forward(p *Publication) {
	g.inFlight.Add(1)
	g.q.opts.Router.Forward(g.sequencer, p, g.done)
}

// done notes that a publication is answered.
func (g *forwarder) done() {
	if g.inFlight.Add(-1) == 0 && g.awaited.Load() {
		g.q.post(&item{fn: g.q.deadLetters.signalDrained})
	}
}

// busy reports whether publications are held or in flight. If so, the last answer wakes the runner.
func (g *forwarder) busy() bool {
	g.awaited.Store(true)
	return g.inFlight.Load() > 0 || len(g.held) > 0
}

// closeIfStopped clears open if the queue has paused or ended, and waits for the publishers that have
// found it set.
func (g *forwarder) closeIfStopped() {
	if g.open.Load() && !g.mayOpen() {
		g.mu.Lock()
		g.open.Store(false)
		g.mu.Unlock()
	}
}

// reopen sets open if nothing waits. It belongs at the end of a round, because until then
// publications may have left the inbox without being forwarded.
func (g *forwarder) reopen() {
	if g.open.Load() || !g.mayOpen() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open.Store(g.q.in.empty())
	if g.open.Load() && g.q.deadLetters.drained == nil {
		g.awaited.Store(false)
	}
}

func (g *forwarder) mayOpen() bool { return g.q.may(operate) && len(g.held) == 0 }
