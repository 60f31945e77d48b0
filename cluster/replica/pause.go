package replica

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/clock"
)

// pauses counts long suspensions of this process, such as by SIGSTOP or swapping. Raft relies on a
// timer to make a leader step down before the others elect a new one, and after a suspension the
// engines may run before that timer fires.
type pauses struct {
	long  time.Duration
	awake atomic.Int64 // clock.Steady of the last call to running
	n     atomic.Uint32
	mu    sync.Mutex // serializes writes to awake and n
}

// count returns the number of pauses, including one that has just ended.
func (p *pauses) count() uint32 {
	if time.Duration(clock.Steady(time.Now())-p.awake.Load()) > p.long {
		p.running()
	}
	return p.n.Load()
}

// running records that the process is running. It must be called at intervals shorter than long.
func (p *pauses) running() {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := clock.Steady(time.Now())
	if time.Duration(now-p.awake.Load()) > p.long {
		p.n.Add(1) // first: a reader that sees the new time must see the new count
	}
	p.awake.Store(now)
}
