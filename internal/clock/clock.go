// Package clock provides the time at which messages arrive, expire and become due. These stamps are
// Unix time, because they are stored and sent to other nodes. But the system clock can be set back,
// and that must not extend a time to live.
//
// [Now] therefore never goes backwards. It advances with the monotonic clock, and follows forward
// jumps of the system clock (after a suspend or a correction), because stored deadlines refer to
// that clock. After the system clock is set back, Now stays ahead of it until it is set forward
// again or the process restarts.
//
// The functions are safe for concurrent use.
package clock

import (
	"sync/atomic"
	"time"
)

// Now returns the time in Unix milliseconds. No later call returns less.
func Now() int64 {
	now := time.Now()
	return system.at(now.UnixNano()+turned.Load(), Steady(now)) / int64(time.Millisecond)
}

// Steady returns the monotonic nanoseconds from process start to now, which must come from
// time.Now. Use it for durations only.
func Steady(now time.Time) int64 { return int64(now.Sub(start)) }

// Turn shifts the system clock by d, as this package sees it. It is for tests.
func Turn(d time.Duration) { turned.Add(int64(d)) }

// Reset forgets every Turn, and whatever fake time has shown. It is for tests.
func Reset() {
	turned.Store(0)
	system.lead.Store(0)
}

var (
	start  = time.Now()
	turned atomic.Int64
	system forwards
)

// forwards combines a wall clock and a monotonic clock into one that never goes backwards. It is
// safe for concurrent use.
type forwards struct {
	lead atomic.Int64 // maximum of wall minus monotonic time so far
}

// at returns the time when the two clocks show wall and steady. All are nanoseconds.
func (f *forwards) at(wall, steady int64) int64 {
	for {
		lead := f.lead.Load()
		if wall-steady <= lead {
			return steady + lead
		}
		if f.lead.CompareAndSwap(lead, wall-steady) {
			return wall
		}
	}
}
