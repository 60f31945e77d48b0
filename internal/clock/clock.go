package clock

import (
	"slices"
	"sync/atomic"
	"time"
)

const (
	// maxAdjustment is the largest change of the time that counts as drift, and not as a step.
	maxAdjustment = 2 * Tolerance
	// maxSkips is how many steps forward a Clock remembers.
	maxSkips = 16
)

// Clock is the time of one node. For code that runs without a node, a nil Clock reads the system
// clock, and cannot be set.
type Clock struct {
	system  *System
	base    time.Time
	setting atomic.Pointer[setting]
	dispute dispute
}

// setting maps monotonic time to Unix time. It is immutable.
type setting struct {
	offset  time.Duration // Unix time minus the monotonic time since Clock.base
	floor   time.Duration // the Unix time stands still here after an adjustment backwards
	stepped time.Duration // the sum of all steps
	skips   []Skip        // ascending, disjoint, and in the past
	begun   bool          // see Clock.Begin
}

// Skip is a period that a Clock has left out by a step forward, in Unix milliseconds.
type Skip struct{ From, To int64 }

// New returns a Clock that starts at the time of system.
func New(system *System) *Clock {
	c := &Clock{system: system, base: time.Now()}
	c.setting.Store(&setting{offset: system.offset(c.base)})
	return c
}

// unset is the setting of a nil Clock.
var unset setting

// read returns the Unix time, and the setting that has given it.
func (c *Clock) read() (time.Duration, *setting) {
	if c == nil {
		return time.Duration(time.Now().UnixNano()), &unset
	}
	s := c.setting.Load()
	return max(time.Since(c.base)+s.offset, s.floor), s
}

func (c *Clock) current() *setting {
	if c == nil {
		return &unset
	}
	return c.setting.Load()
}

// Now returns the time in Unix milliseconds. It goes backwards only by a step of Review.
func (c *Clock) Now() int64 {
	now, _ := c.read()
	return now.Milliseconds()
}

// Time is Now as a time.Time, without a monotonic reading.
func (c *Clock) Time() time.Time {
	now, _ := c.read()
	return time.Unix(0, int64(now))
}

// Stepped returns the sum of all steps in milliseconds. Now minus that measures durations.
func (c *Clock) Stepped() int64 { return c.current().stepped.Milliseconds() }

// Skew returns how far the system clock is ahead of c, which must not be nil.
func (c *Clock) Skew() time.Duration { return c.system.offset(c.base) - c.current().offset }

// Deadline returns when a message with these stamps expires: at its deadline, plus the time that was
// skipped since it arrived. All are Unix milliseconds, and a deadline of 0 means none. A step may
// fall between two calls, so the result has passed only if Now says so both before and after.
func (c *Clock) Deadline(arrived, deadline int64) int64 {
	if deadline == 0 {
		return 0
	}
	return c.current().deadline(arrived, deadline)
}

// Left returns the milliseconds until the Deadline of a message that has one.
func (c *Clock) Left(arrived, deadline int64) int64 {
	now, set := c.read()
	return set.deadline(arrived, deadline) - now.Milliseconds()
}

func (set *setting) deadline(arrived, deadline int64) int64 {
	for _, s := range set.skips {
		deadline += max(s.To-max(s.From, arrived), 0)
	}
	return deadline
}

// Ago returns the earliest stamp that is at most age old, without skipped time. Both are milliseconds.
func (c *Clock) Ago(age int64) int64 {
	now, set := c.read()
	then := now.Milliseconds() - age
	for _, s := range slices.Backward(set.skips) {
		if then <= s.To {
			then -= s.To - s.From
		}
	}
	return then
}

// set changes the offset. It returns the change if that is a step, or else 0.
func (c *Clock) set(offset time.Duration) time.Duration {
	now, old := c.read()
	next, step := *old, offset-old.offset
	next.offset, next.floor = offset, 0
	switch {
	case step.Abs() <= maxAdjustment:
		next.floor, step = now, 0
	case step > 0:
		kept := old.skips[max(len(old.skips)+1-maxSkips, 0):]
		next.skips = append(slices.Clone(kept), Skip{now.Milliseconds(), (now + step).Milliseconds()})
	default:
		next.skips = shortened(old.skips, -step.Milliseconds())
	}
	next.stepped += step
	c.setting.Store(&next)
	return step
}

// shortened takes a step back off the latest skips, since that time will pass after all.
func shortened(skips []Skip, by int64) []Skip {
	for i, s := range slices.Backward(skips) {
		if by < s.To-s.From {
			return append(slices.Clone(skips[:i]), Skip{s.From, s.To - by})
		}
		by -= s.To - s.From
	}
	return nil
}
