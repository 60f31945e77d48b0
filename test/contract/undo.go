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
	Absences   []*Span // in which the queue or its binding may have been missing
	Gaps       bool    // a node has reported messages that it could not keep
	Failed     bool    // a restore was interrupted
}

// CheckUndone requires that each confirmed message is back, and only once. It takes the lock.
func (h *History) CheckUndone(u *Undone) {
	got := ByID(u.Deliveries)
	for _, p := range u.Publishes {
		life := Span{p.From, Never}
		absent := slices.ContainsFunc(u.Absences, func(a *Span) bool {
			// A node that is cut off learns late of the queue's return.
			return p.Overlaps(*a) || h.Disturbed(*a) && Span{p.From - 15*time.Second, p.To}.Overlaps(*a)
		})
		if p.Outcome == Confirmed {
			excused := absent || h.During(life, Wipe|Refill) || u.Gaps && h.During(life, Losses|Alarm|Slow|Sicken|Move|Convert)
			h.Judge("undo", len(got[p.ID]) > 0, excused, "a confirmed message was not brought back: %v", p)
		}
		h.Judge("undo", len(got[p.ID]) <= 1, u.Failed || h.During(life, Wipe|Refill), "a message was brought back %d times: %v", len(got[p.ID]), p)
	}
}
