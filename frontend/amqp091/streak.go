package amqp091

import (
	"time"

	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/clock"
)

// streak counts the methods that may wait, while they follow each other closely and no other channel
// sends anything. Such a client most likely sends nothing until it has the answer, so an errand of the
// reader delays nobody.
type streak struct {
	length int
	last   int64 // by clock.Steady
}

// minStreak is the length from which the methods are errands.
const minStreak = 8

// extend counts a method, and reports whether it should be an errand.
func (s *streak) extend() bool {
	now := clock.Steady(time.Now())
	if now-s.last > int64(frontend.ErrandTick) {
		s.length = 0
	}
	s.last = now
	s.length = min(s.length+1, minStreak)
	return s.length == minStreak
}
