package clock

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/internal/planted"
)

const (
	// Tolerance is how far two clocks may differ and still agree.
	Tolerance = 500 * time.Millisecond
	// Patience is how long a majority of the system clocks must contradict a Clock before it follows.
	Patience = time.Minute
)

// Report is what a node tells the others about its clocks.
type Report struct {
	System, Used time.Time // the system clock, and the Clock
	Begun        bool      // the node stamps messages by Used
	Skips        []Skip    // read-only
}

// Report returns the clocks of this node.
func (c *Clock) Report() Report {
	s, since := c.current(), time.Since(c.base)
	return Report{
		System: time.Unix(0, int64(since+c.system.offset(c.base))),
		Used:   time.Unix(0, int64(since+s.offset)),
		Begun:  s.begun,
		Skips:  s.skips,
	}
}

// Reading is the Report of another node, made between two results of time.Now on this one.
type Reading struct {
	Report
	Asked, Answered time.Time
}

// Poll is one round of questions to the nodes whose system clocks count.
type Poll struct {
	Voters   int       // how many there are
	Votes    bool      // this node is one of them
	Readings []Reading // of the others that have answered
	// Unasked says that other nodes judge the stamps of this one, but cannot be asked. A stamp that is
	// behind would expire early there, so a step forward does not wait.
	Unasked bool
}

// Below, each clock is represented by its offset; see setting.offset.

// offsetOf returns the offset of a clock that showed t during r. A delay is no evidence of a
// difference, so it returns the possible value that is closest to that of c.
func (c *Clock) offsetOf(t time.Time, r Reading) time.Duration {
	shown := time.Duration(t.UnixNano())
	return bounds{shown - r.Answered.Sub(c.base), shown - r.Asked.Sub(c.base)}.closest(c.current().offset)
}

func agree(a, b time.Duration) bool { return (a - b).Abs() <= Tolerance }

// bounds is a range of offsets.
type bounds struct{ earliest, latest time.Duration }

func (b bounds) closest(to time.Duration) time.Duration { return min(max(to, b.earliest), b.latest) }

func (b bounds) admit(offset time.Duration) bool { return agree(offset, b.closest(offset)) }

// majority returns the times that no majority of the system clocks finds too early or too late. If
// all voters have answered, that is their median. It returns false without a majority of answers.
func (c *Clock) majority(p Poll) (bounds, bool) {
	var votes []time.Duration
	if p.Votes {
		votes = append(votes, c.system.offset(c.base))
	}
	for _, r := range p.Readings {
		votes = append(votes, c.offsetOf(r.System, r))
	}
	needed := p.Voters/2 + 1
	if len(votes) < needed {
		return bounds{}, false
	}
	slices.Sort(votes)
	return bounds{votes[len(votes)-needed], votes[needed-1]}, true
}

// latestUsed returns the latest time that another node uses and that passes a test, or nil. Nodes
// meet at the latest one, because a step forward changes the age of no message.
func (c *Clock) latestUsed(p Poll, passes func(offset time.Duration) bool) (latest *setting) {
	for _, r := range p.Readings {
		offset := c.offsetOf(r.Used, r)
		if r.Begun && passes(offset) && (latest == nil || offset > latest.offset) {
			latest = &setting{offset: offset, skips: r.Skips}
		}
	}
	return latest
}

// preferSystem returns the system clock if that agrees with offset. It is known without the error of
// a round trip, and the node's log uses it.
func (c *Clock) preferSystem(offset time.Duration) time.Duration {
	if system := c.system.offset(c.base); agree(system, offset) {
		return system
	}
	return offset
}

// Begin sets the time of a node that has not stamped or expired anything yet. It returns false if p
// does not tell the time.
//
// No other node may run, and the system clocks may be tied. With breakTie, Begin then takes the
// earlier time, by which no stored message expires early, unless that is before lastWrite.
func (c *Clock) Begin(p Poll, breakTie bool, lastWrite time.Time) bool {
	b, known := c.majority(p)
	first := c.latestUsed(p, b.admit)
	if !known || first == nil {
		first = c.latestUsed(p, func(time.Duration) bool { return true })
	}
	switch {
	case first != nil:
	case !known, !breakTie && !agree(b.earliest, b.latest):
		return false
	case time.Unix(0, int64(time.Since(c.base)+b.earliest)).Before(lastWrite):
		first = &setting{offset: b.latest}
	default:
		first = &setting{offset: b.earliest}
	}
	first.offset, first.begun = c.preferSystem(first.offset), true
	c.setting.Store(first)
	return true
}

// dispute is a time that a majority of the system clocks has shown in all polls since some moment,
// and that contradicts the Clock.
type dispute struct {
	offset time.Duration
	since  time.Time // zero if there is none
}

// Disputed reports whether the system clock, or in the last Review a majority of them, contradicts
// c. It belongs to the goroutine of Review.
func (c *Clock) Disputed() bool { return !c.dispute.since.IsZero() || c.Skew().Abs() > Tolerance }

// Review corrects the time by a poll. It returns the step that it has made, or 0. Without a majority
// the time goes on as it is.
func (c *Clock) Review(p Poll) (step time.Duration) {
	offset, earlier := c.current().offset, c.dispute
	if planted.On(planted.StickyClock) {
		c.setting.Store(&setting{offset: offset + max(c.Skew(), 0)})
		return 0
	}
	c.dispute = dispute{}
	b, known := c.majority(p)
	if !known {
		return 0
	}
	switch other := c.latestUsed(p, b.admit); {
	case other != nil && (!b.admit(offset) || other.offset > offset+Tolerance):
		offset = other.offset
	case b.admit(offset), p.Unasked && b.earliest > offset:
	case earlier.since.IsZero() || !b.admit(earlier.offset):
		c.dispute = dispute{b.closest(offset), time.Now()}
		return 0
	case time.Since(earlier.since) < Patience:
		c.dispute = earlier
		return 0
	}
	return c.set(c.preferSystem(b.closest(offset)))
}
