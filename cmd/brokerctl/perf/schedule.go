package perf

import (
	"math"
	"math/rand/v2"
)

// schedule says when the messages of a producer are due: message i (from 0) at start + i/rate.
type schedule struct {
	start    int64   // Unix nanoseconds
	interval float64 // nanoseconds between two messages
	seed     uint64  // if not 0, each message is due at a random time within its interval
}

func newSchedule(start int64, rate float64) *schedule {
	return &schedule{start: start, interval: 1e9 / rate}
}

// at returns when message i is due. It never decreases with i.
func (s *schedule) at(i int64) int64 {
	place := float64(i)
	if s.seed != 0 {
		place += float64(rand.NewPCG(s.seed, uint64(i)).Uint64()>>11) / (1 << 53)
	}
	return s.start + int64(math.Ceil(place*s.interval))
}

// due returns how many messages are due at now: the n with at(n-1) <= now < at(n).
func (s *schedule) due(now int64) int64 {
	if now < s.start {
		return 0
	}
	n := int64(float64(now-s.start)/s.interval) + 1
	// Correct the rounding with at. The writer sleeps by at, and would spin if the two disagreed.
	for n > 0 && s.at(n-1) > now {
		n--
	}
	for s.at(n) <= now {
		n++
	}
	return n
}
