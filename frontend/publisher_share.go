package frontend

import (
	"runtime"
	"time"

	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/socket"
)

// Publishers without confirms can saturate all processors and starve consumers. While they do, the
// connections that publish to lagging queues (see queue.Flow) share Options.PublisherShare of the
// CPU time: their readers pause after each read chunk. Only the clock ends a pause, so a consumer
// that never acknowledges cannot stop a publisher. socket.Crowded counts a pausing reader as
// occupying a processor, so the limit can persist although processors are idle.

const (
	// maxWork caps the time charged per small read buffer, because the goroutine may have been
	// preempted.
	maxWork = 500 * time.Microsecond
	// shareSlack is how far a publisher may be ahead of its share: timers are not more exact.
	shareSlack = time.Millisecond
)

// takeTurn runs after each read. It yields to other goroutines, and pauses a publisher that is over
// its share.
func (c *Conn) takeTurn(now time.Time) {
	took := c.In.Turns.Next(now.Sub(c.born))
	gave := c.gave.Load() > 0
	if gave {
		c.gave.Store(0)
	}
	if took == 0 || !gave || !c.flow.behind.Load() || c.opts.PublisherShare >= 100 || !socket.Crowded() {
		return
	}
	if pause := c.charge(min(took, maxWork*time.Duration(max(1, c.In.Size()/transport.SmallInput))), now.Sub(c.born)); pause > 0 {
		c.srv.pausing.Add(1)
		c.Suspend()
		t := time.NewTimer(pause)
		select {
		case <-t.C:
		case <-c.interrupt:
			t.Stop()
		}
		c.Resume()
		c.srv.pausing.Add(-1)
	}
	c.In.Turns.Begin(time.Since(c.born)) // do not charge the pause
}

// charge accounts for work on lagging queues and returns how long to pause. Each connection has its
// own debt, so a light publisher hardly waits.
func (c *Conn) charge(work, now time.Duration) time.Duration {
	sharers := 1 + time.Duration(c.srv.pausing.Load())
	cost := work * sharers * 100 / time.Duration(c.opts.PublisherShare*runtime.GOMAXPROCS(0))
	c.due = max(c.due, now-shareSlack) + cost
	return c.due - now
}
