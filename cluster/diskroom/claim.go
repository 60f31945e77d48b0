package diskroom

import (
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// Demand is what messages ask of the disks. A message counts once for each queue.
type Demand struct {
	Bytes      int64
	Replicated bool // some go to a Raft log
}

// DemandOf returns the demand of size bytes for a queue. Nil stands for a stream.
func DemandOf(q *meta.Queue, size int, persistent bool) Demand {
	switch {
	case q == nil || q.Group != 0:
		return Demand{int64(size), size > 0}
	case q.Durable && persistent:
		return Demand{Bytes: int64(size)}
	}
	return Demand{}
}

// Plus returns the sum of two demands.
func (d Demand) Plus(other Demand) Demand {
	return Demand{d.Bytes + other.Bytes, d.Replicated || other.Replicated}
}

// Claim asks for the room for one demand. After Try or Await, either End or Withdraw must follow.
type Claim struct {
	Demand
	room    *Room
	counted int64 // its part of Room.flying
	loan    *loan // may not be granted yet
	outside bool  // see Outside
}

// Claim returns a claim that holds nothing yet.
func (r *Room) Claim(d Demand) Claim { return Claim{Demand: d, room: r} }

// Try takes the room and returns nil, or returns a channel that is closed when another try may succeed.
// idle reports whether the sender has next to nothing else in flight. It is nil for the broker's own moves.
func (c *Claim) Try(idle func() bool) (again <-chan struct{}) {
	if c.take(idle) {
		return nil
	}
	again = c.room.watch() // before the last look, so that no change is missed
	if c.take(idle) {
		return nil
	}
	return again
}

func (c *Claim) take(idle func() bool) bool {
	r := c.room
	share, room := r.Limits()
	switch {
	case share == 0 || c.Bytes == 0:
		return true
	case c.Bytes > lendable(room):
		// The store refuses by itself what it has no room for, and keeps the room for deletions.
		c.Withdraw()
		c.outside = !c.Replicated
		return c.outside
	case c.loan == nil && c.Bytes > share/2:
		if idle != nil && !idle() {
			return false
		}
		c.loan = r.borrow(c.Bytes)
	}
	if c.loan != nil {
		c.outside = c.loan.granted.Load()
		return c.outside
	}
	if idle == nil || !idle() {
		share /= 2
	}
	for was := r.flying.Load(); was+c.Bytes <= share; was = r.flying.Load() {
		if r.flying.CompareAndSwap(was, was+c.Bytes) {
			c.counted = c.Bytes
			return true
		}
	}
	return false
}

// Await calls Try until it succeeds. It withdraws the claim and returns false when cancel is closed, or
// when giveUp returns true. That is called while the demand is hopeless, and may be nil.
func (c *Claim) Await(idle func() bool, cancel <-chan struct{}, giveUp func() bool) bool {
	for again := c.Try(idle); again != nil; again = c.Try(idle) {
		if giveUp != nil && c.room.Hopeless(c.Demand) && giveUp() {
			c.Withdraw()
			return false
		}
		select {
		case <-again:
		case <-cancel:
			c.Withdraw()
			return false
		}
	}
	return true
}

// Outside reports whether the claim has succeeded outside the node's share. Its bytes must then not be
// passed to Room.Count, and it must last until they have arrived.
func (c *Claim) Outside() bool { return c.outside }

// End follows a claim whose messages have arrived, or are counted by Room.Count now. It does not block.
func (c *Claim) End() {
	if r, l := c.room, c.loan; l != nil {
		time.AfterFunc(loanGrace, func() { r.repay(l) })
		c.loan = nil
	}
	c.Withdraw()
}

// Withdraw ends a claim whose messages are not sent.
func (c *Claim) Withdraw() {
	if c.loan != nil {
		c.room.repay(c.loan)
	}
	if c.counted > 0 || c.outside {
		c.room.flying.Add(-c.counted)
		c.room.wake() // the sender may also be idle now
	}
	c.counted, c.loan, c.outside = 0, nil, false
}
