package dedup

import (
	"sync"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/clock"
)

// Sequencer keeps repetitions from passing an exchange. It is safe for concurrent use.
//
// Whoever routes messages takes their keys with a [Claim], and settles it when the queues have them for good. Only then the
// keys of persistent messages are logged, and only after that the publisher gets its confirm: so what was confirmed stays known
// after a crash, and what a crash took may come again. Until a claim is settled, nobody can tell whether its messages will be
// kept, so the publishers of repetitions wait for it as well.
type Sequencer struct {
	opts Options
	log  block.Log // nil: keys are kept in memory only
	all  bool      // see KeepAll

	mu      sync.Mutex // guards the rest, and the claims
	window  *Window
	journal *Journal
	holders map[Key]*Claim // of the keys whose claims are not settled
	ended   bool
}

// NewSequencer returns the sequencer of an exchange. If log is not nil, keys are kept there under the given id; states is what it holds from
// before.
func NewSequencer(o Options, log block.Log, id uint64, states []block.State) *Sequencer {
	g := &Sequencer{opts: o, log: log, window: NewWindow(o), holders: make(map[Key]*Claim)}
	g.journal = NewJournal(id, g.window, states, clock.Now())
	return g
}

// KeepAll has the keys of transient messages logged too, as a quorum queue keeps such messages. It
// must be called before the first claim.
func (g *Sequencer) KeepAll() { g.all = true }

// Options returns what the sequencer compares messages by.
func (g *Sequencer) Options() *Options { return &g.opts }

// Keys returns what the sequencer knows, as [Window.Keys] does. No claim should be open.
func (g *Sequencer) Keys() [][]byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.window.Keys()
}

// End has nothing more logged: the exchange is gone, or its sequencer is on another node by now. Claims may still be settled.
func (g *Sequencer) End() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ended = true
}

// Claim is the keys of messages that are routed together. Take is for one goroutine, before Settle.
type Claim struct {
	sequencer *Sequencer
	taken     []taken
	waits     []wait
	settled   bool
	failed    map[Key]struct{} // of the settled claim
	record    uint64           // what is being logged
	entries   []byte
}

type taken struct {
	key        Key
	number     uint64 // in the window
	seq        uint64
	time       int64
	persistent bool
}

type wait struct {
	key  Key
	done func(kept bool)
}

// Claim returns a claim without keys. It must be settled.
func (g *Sequencer) Claim() *Claim { return &Claim{sequencer: g} }

// Take takes the key of the message seq at the time now, in Unix milliseconds. fresh is false for a repetition; holder is the claim
// that has the key, this one perhaps, or nil if its message is safe.
func (c *Claim) Take(k Key, now int64, seq uint64, persistent bool) (holder *Claim, fresh bool) {
	g := c.sequencer
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.window.Known(k, now) {
		return g.holders[k], false
	}
	c.taken = append(c.taken, taken{k, g.window.Add(k, now), seq, now, persistent || g.all})
	g.holders[k] = c
	return nil, true
}

// Wait calls done once, maybe at once, when it is known whether the message that has k is kept. done must not block.
func (c *Claim) Wait(k Key, done func(kept bool)) {
	g := c.sequencer
	g.mu.Lock()
	if !c.settled {
		c.waits = append(c.waits, wait{k, done})
		g.mu.Unlock()
		return
	}
	_, failed := c.failed[k]
	g.mu.Unlock()
	done(!failed)
}

// Settle ends the claim: every message is kept but those that refused tells. done is called, if it is not nil, when the keys are
// as safe as they get, with the numbers of the messages that must be taken as refused because they could not be logged. It does
// not block.
func (c *Claim) Settle(refused func(seq uint64) bool, done func(failed []uint64)) {
	g := c.sequencer
	g.mu.Lock()
	c.failed = make(map[Key]struct{})
	for _, t := range c.taken {
		switch {
		case refused(t.seq):
			c.failed[t.key] = struct{}{}
		case t.persistent && g.log != nil && !g.ended:
			c.entries = AppendEntry(c.entries, Entry{t.key, t.time})
		}
	}
	var op *block.Op
	if len(c.entries) > 0 {
		c.record = g.journal.Reserve()
		op = g.journal.Op(c.record, c.entries)
		op.Owner = &logging{c, done}
	}
	g.mu.Unlock()
	if op != nil {
		g.log.Submit(op)
		return
	}
	c.finish(nil, done)
}

// logging is the owner of the op that logs the keys of a claim.
type logging struct {
	claim *Claim
	done  func(failed []uint64)
}

// Claim implements block.OpOwner.
func (l *logging) Claim(*block.Op) bool {
	g := l.claim.sequencer
	g.mu.Lock()
	ended := g.ended
	g.mu.Unlock()
	if ended {
		l.claim.finish(nil, l.done)
	}
	return !ended
}

// Done implements block.OpOwner.
func (l *logging) Done(_ *block.Op, err error) { l.claim.finish(err, l.done) }

// finish makes the outcome known.
func (c *Claim) finish(err error, done func(failed []uint64)) {
	g := c.sequencer
	var unlogged []uint64
	var last uint64
	g.mu.Lock()
	for _, t := range c.taken {
		if err != nil && t.persistent {
			c.failed[t.key] = struct{}{}
			unlogged = append(unlogged, t.seq)
		}
		last = max(last, t.number)
		if g.holders[t.key] != c {
			continue // it was pushed out of the window, and came again
		}
		delete(g.holders, t.key)
		if _, failed := c.failed[t.key]; failed {
			g.window.Forget(t.key)
		}
	}
	var op *block.Op
	if len(c.entries) > 0 && err == nil && !g.ended {
		d := block.Desc{Base: c.record, Size: uint32(len(c.entries))}
		op = g.journal.Stored(d, c.entries, last, g.window)
	}
	c.settled = true
	waits := c.waits
	c.taken, c.waits, c.entries = nil, nil, nil
	g.mu.Unlock()
	if op != nil {
		g.log.Submit(op)
	}
	for _, w := range waits {
		_, failed := c.failed[w.key]
		w.done(!failed)
	}
	if done != nil {
		done(unlogged)
	}
}
