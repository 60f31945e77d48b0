package queue

import "math"

// pendingDeadLetters is what the deletion of a queue waits for: the dead letters that died before
// it. To clients they have left the queue, but its log may have their only copy.
type pendingDeadLetters struct {
	// before is above their death.order. It is 0 until all of them are routed.
	before uint64
	purged int // messages that were deleted early, to make room
}

// settle decides one attempt at a deletion whose conditions hold. The deletion may proceed if done is
// set and there is no error. Without patient, done is always set.
func (d *pendingDeadLetters) settle(q *Queue, c conditions, patient bool) (done bool, err error) {
	dl := &q.deadLetters
	if d.before == 0 && len(dl.drops) == 0 {
		dl.order++
		if d.before = dl.order; c.empty {
			d.before = math.MaxUint64
		}
	}
	if d.before != 0 && !dl.holdsOlder(d.before) {
		return true, nil
	}
	dl.resume()
	switch {
	case dl.cramped():
		if c == (conditions{}) {
			d.purged += q.backlog.purge(undoable)
		}
	case dl.stuck(): // for an unknown time, so the queue must remain deletable
		return !patient || d.before != 0 && !dl.unreachable(), nil
	}
	if patient {
		return false, nil
	}
	q.opts.Logger.Warn("a queue is not deleted, because the targets of its dead letters have not stored them yet",
		"queue", q.opts.Name, "dead_letters", dl.count, "purged", d.purged, "short_of_disk", dl.cramped())
	return true, ErrNotEmpty
}

// holdsOlder reports whether a dead letter with a lower order is left.
func (dl *deadLetters) holdsOlder(order uint64) bool {
	if dl.count == 0 {
		return false
	}
	for _, l := range dl.q.backlog.subqueues {
		for i := range l.idx.len() {
			b := l.idx.at(i)
			for _, d := range b.deaths {
				if d.order < order && b.letters().countRange(d.lo, d.hi) > 0 {
					return true
				}
			}
		}
	}
	return false
}

// unreachable reports whether a target is away, which after a change of its leader is soon over.
func (dl *deadLetters) unreachable() bool {
	for _, s := range dl.senders {
		if s.away {
			return true
		}
	}
	return false
}
