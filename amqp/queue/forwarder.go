package queue

import (
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/dedup"
)

// A queue with Options.Forward keeps no messages: it is the sequencer of an exchange that drops repetitions, and passes on what its sequencer lets
// through. What remains of a queue is that it has one leader, an order, and a state that moves with it.

// forwarder is what there is of such a queue. Publishers do the work themselves while the queue is open, and return when it is done, so
// that what they publish past the queue afterwards does not overtake it. At all other times publications go to the inbox, like those
// of any queue.
type forwarder struct {
	q         *Queue
	sequencer *dedup.Sequencer

	// mu is read-locked while a publication is passed on, or put into the inbox. The runner changes open, with mu locked: it sets it only
	// when the inbox is empty, so that nothing overtakes what was there.
	mu   sync.RWMutex
	open bool

	// inFlight counts the publications that are passed on and not answered. The runner sets awaited before it looks at inFlight, and a
	// publication that is answered lowers inFlight before it looks at awaited: one of the two sees the other.
	inFlight atomic.Int64
	awaited  atomic.Bool

	numbering sync.Mutex
	numbers   map[uint64]origin // of nodes whose clients publish, by sender
}

// follows reports whether nothing is missing before a publication, which was refused on the way and comes again.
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
		return &forwarder{q: q, sequencer: dedup.NewSequencer(*o.Deduplication, nil, o.LogID, o.states())}
	}
	s := dedup.NewSequencer(*o.Deduplication, o.Log, o.LogID, o.states())
	if o.Replicated {
		s.KeepAll()
	}
	return &forwarder{q: q, sequencer: s}
}

// publish is Queue.Publish for a queue that keeps nothing.
func (g *forwarder) publish(p *Publication) {
	if !g.follows(p) {
		w := p.waiter()
		w.done(ErrUnavailable)
		return
	}
	g.mu.RLock()
	defer g.mu.RUnlock()
	if g.open {
		g.forward(p)
	} else {
		g.q.post(&item{pub: p})
	}
}

// forward hands p on.
func (g *forwarder) forward(p *Publication) {
	g.inFlight.Add(1)
	g.q.opts.Forward(g.sequencer, p, g.done)
}

// done notes that a publication is answered.
func (g *forwarder) done() {
	if g.inFlight.Add(-1) == 0 && g.awaited.Load() {
		g.q.post(&item{fn: g.q.letters.signalDrained})
	}
}

// busy reports whether publications are passed on and not answered. If so, the runner is told when they are.
func (g *forwarder) busy() bool {
	g.awaited.Store(true)
	return g.inFlight.Load() > 0
}

// openOrClose lets publishers pass on what they publish, or has them use the inbox, as the queue's state says.
func (g *forwarder) openOrClose() {
	q := g.q
	if g.open == (q.state == stateOpen) {
		return
	}
	g.mu.Lock()
	if g.open = q.state == stateOpen && q.in.empty(); g.open {
		g.awaited.Store(false)
	}
	g.mu.Unlock()
}

// busy reports whether messages that the queue has given away are not safe elsewhere yet. Once they are, signalDrained is called.
func (dl *deadLetters) busy() bool {
	q := dl.q
	return q.forwarder != nil && q.forwarder.busy() || dl.onWay > 0
}

// signalDrained ends drain if the queue is not busy any more.
func (dl *deadLetters) signalDrained() {
	if dl.drained != nil && !dl.busy() {
		close(dl.drained)
		dl.drained = nil
	}
}
