package frontend

import (
	"runtime/pprof"
	"sync"
	"time"
)

// A request that may wait needs a goroutine beside the reader. Starting one wakes a thread, which costs
// more than most such requests. So for a client that sends them one after the other, the reader runs
// the request itself, as an errand. If that takes long, a new goroutine becomes the reader.

// ErrandTick is how often a connection with errands looks at its reader. Input stays unread for at most
// two ticks. Errands that are further apart than one tick save nothing.
const ErrandTick = 5 * time.Millisecond

// errands watches the errands of one connection.
type errands struct {
	next func() // passed to RunErrand; the reader owns it

	mu      sync.Mutex
	begun   uint64 // counts the errands
	seen    uint64 // begun at the last tick
	current uint64 // the errand that keeps the reader, or 0
	ticking bool
	timer   *time.Timer
}

// RunErrand has the reader call f in the place of the next Client.Flush. Only a Client.Parse that then
// succeeds may call it. f may block, and must behave as on a goroutine of its own.
func (c *Conn) RunErrand(f func()) {
	if c.errands == nil {
		c.errands = new(errands)
	}
	c.errands.next = f
}

// runErrand reports whether the caller is still the reader afterwards. If not, it must not touch the
// connection again.
func (c *Conn) runErrand() bool {
	e := c.errands
	f := e.next
	e.next = nil
	c.In.Turns.Rest()
	c.In.Park()

	e.mu.Lock()
	e.begun++
	own := e.begun
	e.current = own
	if e.timer == nil {
		e.timer = time.AfterFunc(ErrandTick, c.watchErrands)
	} else if !e.ticking {
		e.timer.Reset(ErrandTick)
	}
	e.ticking = true
	e.mu.Unlock()

	c.Guard(f)

	e.mu.Lock()
	defer e.mu.Unlock()
	if e.current != own {
		return false
	}
	e.current = 0
	return true
}

// watchErrands becomes the reader if an errand has lasted for a whole tick.
func (c *Conn) watchErrands() {
	e := c.errands
	e.mu.Lock()
	e.ticking = e.seen != e.begun
	e.seen = e.begun
	stuck := !e.ticking && e.current != 0
	if e.ticking {
		e.timer.Reset(ErrandTick)
	} else {
		e.current = 0
	}
	e.mu.Unlock()
	if stuck {
		pprof.SetGoroutineLabels(readerLabels)
		c.run(c.read)
	}
}
