package queue

import (
	"cmp"

	"github.com/brokerd/brokerd/amqp/deadletter"
)

// StandbyRole is what the role of its cluster asks of a queue.
type StandbyRole uint8

const (
	// Serving is the ordinary role.
	Serving StandbyRole = iota
	// Inherited is Serving after a forced promotion. A copy flags all its messages as redelivered when it
	// gets this role, because the source's consumers may have seen any.
	Inherited
	// Halted is like Settings.Frozen, but accepts the publications and finishes the dead letters that
	// are in flight.
	Halted
	// Copy implies Settings.Frozen. Only Apply changes the messages.
	Copy
)

// inFlight reports whether the queue waits for a client, or for the target of dead letters.
func (q *Queue) inFlight() bool {
	return !q.may(operate) || q.backlog.unackedN > 0 || q.deadLetters.busy()
}

// changeRole follows a change of Settings.Role.
func (c *StandbyCopy) changeRole(was StandbyRole) {
	if c.q.life.isCopy() {
		c.q.deadLetters.forgetTargets()
	} else if was == Copy {
		c.takeOver()
	}
}

// forgetTargets leaves only the deaths of the dead letters, none of which may be in flight.
func (dl *deadLetters) forgetTargets() {
	dl.senders, dl.drops, dl.orphans = nil, nil, nil
	for _, l := range dl.q.backlog.subqueues {
		l.eachBlock(l.all(), func(b *memBlock, _, _ uint32) {
			if b.overdue != nil {
				dl.q.expiry.watch(b, 1)
			}
			b.overdue, b.owed, b.taken = nil, nil, nil
		})
	}
}

// takeOver does for a copy what recovery does for a stored queue.
func (c *StandbyCopy) takeOver() {
	q := c.q
	m, dl := &q.mark, &q.deadLetters
	c.following, c.covered = false, 0
	if q.set.Role == Inherited {
		m.redelivered = q.backlog.end()
	}
	m.floor, m.missing = max(m.floor, m.ordered), false
	next := max(q.backlog.end(), m.ordered+transientReach)
	for _, l := range q.backlog.subqueues {
		l.found, l.begin = l.next, l.all().First+next
		l.skipTo(l.begin)
		l.eachBlock(l.all(), func(b *memBlock, lo, hi uint32) {
			if b.deadLetteringN == 0 {
				return
			}
			b.letters().each(lo, hi, func(lo, hi uint32) {
				b.eachPresent(lo, hi, 0, func(r SavedRun) { // a due message of the wheel has no death
					d := death{uint32(r.First - b.base), uint32(r.Last - b.base), cmp.Or(r.Reason, deadletter.Expired), r.Order}
					dl.found = append(dl.found, foundDeath{b, d})
				})
			})
		})
	}
	dl.routeFound()
	if m.horizons != nil {
		for i, h := range newHorizons(q).of {
			m.horizons.of[i].seen = h.seen
		}
	}
	q.backlog.surplus = q.backlog.beyondLimits() // what was unacknowledged is ready here
}
