package replica

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/clock"
)

// pauses counts the times that this process has stood still for long, as under SIGSTOP or in swap. Raft has a leader step down before the others elect
// one, but only by a timer: after a pause, engines may run before that does.
type pauses struct {
	long  time.Duration
	awake atomic.Int64 // when the process was seen running last, see clock.Steady
	n     atomic.Uint32
	mu    sync.Mutex // for changes of both
}

// count returns the number of pauses, with one that has just ended.
func (p *pauses) count() uint32 {
	if time.Duration(clock.Steady(time.Now())-p.awake.Load()) > p.long {
		p.running()
	}
	return p.n.Load()
}

// running notes that the process runs. It is to be called more often than long.
func (p *pauses) running() {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := clock.Steady(time.Now())
	if time.Duration(now-p.awake.Load()) > p.long {
		p.n.Add(1) // first: who sees the new time sees this
	}
	p.awake.Store(now)
}
