package frontend

import (
	"runtime"
	"time"

	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/socket"
)

// Delivering comes before accepting more. Publishers that wait for no confirms can keep all processors busy, and the acknowledgements of
// consumers wait then. So while all processors may be busy that way, connections that publish to queues that are behind (see queue.Flow) share
// Options.PublisherShare of the processors' time: after each piece of work their readers pause. Every pause ends by the clock, so that
// no publisher waits for a consumer that never comes.

const (
	// maxWork bounds what handling a small read buffer counts: its goroutine may have been interrupted.
	maxWork = 500 * time.Microsecond
	// shareSlack is how far a publisher may be ahead of its share: timers are not more exact.
	shareSlack = time.Millisecond
)

// takeTurn is called by the reader when it has something to handle. It lets others go first if they need it.
func (c *Conn) takeTurn(now time.Time) {
	took := c.In.Turns.Next(now.Sub(c.born))
	gave := c.gave.Load()
	if gave {
		c.gave.Store(false)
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
	c.In.Turns.Begin(time.Since(c.born)) // waiting is no work
}

// charge counts work for queues that are behind and returns how long to pause before the next. The connections that pause share alike, each
// with a debt of its own, so that one that publishes little hardly waits.
func (c *Conn) charge(work, now time.Duration) time.Duration {
	sharers := 1 + time.Duration(c.srv.pausing.Load())
	cost := work * sharers * 100 / time.Duration(c.opts.PublisherShare*runtime.GOMAXPROCS(0))
	c.due = max(c.due, now-shareSlack) + cost
	return c.due - now
}
