package contract

import (
	"slices"
	"time"
)

// Undone is what clients have seen of a queue with undo and replay, which an operator keeps purging,
// emptying, deleting and restoring. It is consumed only after the last restore.
type Undone struct {
	Publishes  []*Publish
	Deliveries []*Delivery
	Absences   []*Span         // in which the queue or its binding may have been missing
	Deletions  []Span          // the calls that have begun those
	Copies     map[string]int  // as in Queue
	Gaps       bool            // a node has reported messages that it could not keep
	Failures   []time.Duration // when restores were interrupted
}

const (
	// restoreLinger is how long a restore may take new messages after its caller has seen it fail.
	restoreLinger = time.Second
	// maxCopies is the greatest bound on the copies of a message that still counts as a check.
	maxCopies = 4
)

// CheckUndone requires that each confirmed message is back, and only once. It takes the lock.
func (h *History) CheckUndone(u *Undone) {
	got, c := ByID(u.Deliveries), newChecker(h, new(Queue))
	for _, p := range u.Publishes {
		life, old := Span{p.From, Never}, c.doubts(oldRoutes, p.By.Node)
		absent := slices.ContainsFunc(u.Absences, func(a *Span) bool {
			// A node that is cut off learns late of the queue's return.
			return p.Overlaps(*a) || h.Disturbed(*a) && Span{p.From - 15*time.Second, p.To}.Overlaps(*a) ||
				a.To <= p.From && old.cover(Span{a.To, p.From})
		})
		if p.Outcome == Confirmed {
			// The deletion confirms what the queue has yet to store, and a fault may then keep it from that.
			unstored := windows(u.Deletions).touch(p.Span) && h.During(Span{p.From, p.To + lateTime}, Losses)
			excused := (absent && u.Copies[p.ID] == 0) || unstored || h.During(life, Wipe|Refill) || u.Gaps && h.During(life, Losses|Alarm|Slow|Sicken)
			h.Judge("undo", len(got[p.ID]) > 0, excused, "a confirmed message was not brought back: %v", p)
		}
		most := 1 // each interrupted restore may repeat all copies once
		for _, at := range u.Failures {
			if p.From <= at+restoreLinger && most <= maxCopies {
				most *= 2
			}
		}
		// A standby keeps its copy of a deleted queue, which the primary may have restored.
		shelved := slices.ContainsFunc(u.Absences, func(a *Span) bool { return p.From <= a.To && h.During(Span{a.From, Never}, Switch) })
		unbounded := most > maxCopies || shelved || h.Promotion != nil || h.During(life, Wipe|Refill)
		copies := len(got[p.ID])
		h.Judge("undone once", copies <= 1, unbounded || (1 < copies && copies <= most), "a message was brought back %d times: %v", copies, p)
	}
}
