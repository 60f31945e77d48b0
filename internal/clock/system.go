package clock

import (
	"math"
	"sync/atomic"
	"time"
)

var start = time.Now()

// Steady returns the monotonic nanoseconds from process start to now, which must come from
// time.Now. Use it for durations only.
func Steady(now time.Time) int64 { return int64(now.Sub(start)) }

// System is the system clock of a machine, which a test can turn. Nil is the real one.
type System struct{ turned atomic.Int64 }

// Turn shifts the clock by d.
func (s *System) Turn(d time.Duration) { s.turned.Add(int64(d)) }

// offset returns the Unix time minus the monotonic time since base.
func (s *System) offset(base time.Time) time.Duration {
	// time.Now reads the two clocks in turn, so an interruption makes one sample too small.
	offset := time.Duration(math.MinInt64)
	for range 3 {
		now := time.Now()
		offset = max(offset, time.Duration(now.UnixNano())-now.Sub(base))
	}
	if s != nil {
		offset += time.Duration(s.turned.Load())
	}
	return offset
}
