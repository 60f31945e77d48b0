package frontend

import (
	"errors"
	"fmt"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/tasks"
)

// homePause separates the attempts to reach a queue whose node has failed.
const homePause = 250 * time.Millisecond

// Retry runs a client's request, and repeats it after errors that soon pass. Many clients give up
// at the first refusal.
//
// It repeats f once if that met an exclusive queue while connections were ending, so that a client
// that reconnects at once does not trip over its own old queues. It repeats f for Options.QueueWait
// while it fails with cluster.LeaderAway, unless the connection ends.
func (c *Conn) Retry(f func() error) error {
	ended, began := c.srv.ended.Load(), time.Now()
	err := f()
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.ResourceLocked && c.srv.waitForEnding(ended, c.interrupt) {
		err = f()
	}
	for ; ; err = f() {
		away, failed := errors.AsType[cluster.LeaderAway](err)
		if away.DownFrom.After(began) {
			began = away.DownFrom
		}
		waits := away.Bounded || failed && time.Since(began) < c.opts.QueueWait && c.opts.Explicit.Has(upgrade.QueueWait, c.Metadata())
		if !waits || c.releasing() && c.Cause() == nil {
			return err
		}
		if !tasks.SleepUnless(c.interrupt, homePause) { // clients reconnect after this cause, but not after the queue's error
			return fmt.Errorf("%w: %w", ErrEnding, c.Cause())
		}
	}
}

// releasing reports whether the client has left, and the connection only waits for its channels.
func (c *Conn) releasing() bool {
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	return c.srv.ending[c] != nil
}
