package undo

import (
	"errors"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
)

// A bin takes about as much memory as a queue, and counts for the share of its vhost. Above that
// share, a few messages are cheaper in their queue's log, and as safe as its other messages. So they
// wait there until the vhost has room, or until a request or a move needs them.

var errPostponed = errors.New("the vhost has no memory for another bin")

const (
	// maxPostponed is the most messages of a queue that wait. More would take more memory than a bin.
	maxPostponed = 16
	// postponeTime is the interval at which the reasons to wait are checked.
	postponeTime = 2 * time.Second
)

// mayPostpone reports whether the collection should do without a new bin for now.
func (c *collection) mayPostpone() bool {
	if c.opts.HasRoom == nil || c.urgent.Load() || c.opts.HasRoom(c.name.VHost.Name) {
		return false
	}
	if c.opts.State().Deleted(c.engine.ID()) || c.engine.Undo().Awaited() {
		return false
	}
	counts := c.engine.Undo().CountBefore(time.Now())
	var total uint64
	for _, n := range counts {
		total += n
	}
	return total > 0 && total <= maxPostponed && counts[queue.KeptPurged] == 0
}

// Hurry has the waiting messages of a name stored, whatever the share of its vhost.
func (b *Bins) Hurry(n Name) {
	for key := range b.collecting.Range {
		if c := key.(*collection); c.name == n {
			c.urgent.Store(true)
		}
	}
}
