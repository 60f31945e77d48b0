package dedup

import (
	"sync"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/share"
)

// Sequencer detects the duplicates published to an exchange. It is safe for concurrent use.
//
// The caller reserves the keys of a batch in a [Claim], routes the messages, and settles the claim
// when all queues have answered. The keys of persistent messages are logged next, and the publisher
// is confirmed last. After a crash, confirmed messages are therefore still known, and lost ones can
// be published again. A duplicate of an unsettled message waits for that message's outcome.
type Sequencer struct {
	opts  Options
	clock *clock.Clock
	log   block.Log // nil: keys are kept in memory only
	all   bool      // see KeepAll

	mu      sync.Mutex // guards the rest, and the claims
	window  *Window
	journal *Journal
	holders map[Key]*Claim // the unsettled claim that holds each key
	ended   bool
}

// NewSequencer returns the sequencer of an exchange. If log is not nil, keys are stored there under
// id. states are the keys recovered from it.
func NewSequencer(o Options, log block.Log, id uint64, states []block.State, c *clock.Clock) *Sequencer {
	g := &Sequencer{opts: o, clock: c, log: log, window: NewWindow(o), holders: make(map[Key]*Claim)}
	g.journal = NewJournal(id, g.window, states, g.clock.Now())
	return g
}

// KeepAll also logs the keys of transient messages, because quorum queues persist those. Call it
// before the first claim.
func (g *Sequencer) KeepAll() { g.all = true }

// Options returns the options that the sequencer was created with.
func (g *Sequencer) Options() *Options { return &g.opts }

// Keys returns the remembered keys, as [Window.Keys] does. All claims should be settled.
func (g *Sequencer) Keys() [][]byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.window.Keys()
}

// SettledKeys is Keys without those of open claims, whose messages may not have reached a queue.
func (g *Sequencer) SettledKeys() [][]byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.window.keysBut(g.holders)
}

// From is [Window.From], but stops at the first key of an open claim.
func (g *Sequencer) From(n uint64, visit func(Entry) bool) (next uint64, size int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.window.From(n, func(e Entry) bool { return g.holders[e.Key] == nil && visit(e) })
}

// Charge is [Window.Charge].
func (g *Sequencer) Charge(h share.Holding, perKey int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.window.Charge(h, perKey)
}

// HasRoom is [Window.HasRoom].
func (g *Sequencer) HasRoom(n int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.window.HasRoom(n, g.clock.Now())
}

// Expire is [Window.Expire], and deletes the stored keys too.
func (g *Sequencer) Expire() {
	var op *block.Op
	g.mu.Lock()
	if g.window.Expire(g.clock.Now()) && g.log != nil && !g.ended {
		op = g.journal.Tidy(g.window)
	}
	g.mu.Unlock()
	if op != nil {
		g.log.Submit(op)
	}
}

// End stops logging, because the exchange was deleted or its sequencer has moved to another node.
// Open claims may still be settled.
func (g *Sequencer) End() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ended = true
}

// Claim reserves the keys of messages that are routed together. One goroutine calls Take and then
// Settle.
type Claim struct {
	sequencer *Sequencer
	taken     []taken
	waits     []wait
	settled   bool
	failed    map[Key]struct{} // keys of messages that were not kept; final once settled
	record    uint64           // name of the journal record that holds entries
	entries   []byte
}

type taken struct {
	key        Key
	number     uint64 // entry number in the window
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

// Take reserves k for the message seq at now, in Unix milliseconds. For a duplicate, fresh is false
// and holder is the original's claim, possibly c, or nil if that is already settled.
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

// Wait calls done with the outcome of the message with key k, at once if the claim is settled. done
// must not block.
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

// Settle releases the keys of the messages for which refused returns true, and logs the others as
// needed. It then calls done, if not nil, with the messages whose keys could not be logged; the
// caller must treat those as refused. Settle does not block.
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

// finish marks the claim as settled and notifies the waiters.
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
