package contract

import (
	"slices"
	"strings"
)

// Redriven is what clients have seen of a queue whose dead letters an operator keeps sending back.
type Redriven struct {
	Publishes  []*Publish
	Deliveries []*Delivery
	Copies     []*Delivery // from another queue with the same binding
}

// Unfinished returns the confirmed messages that no consumer has acknowledged.
func (r *Redriven) Unfinished() []*Publish {
	got := ByID(r.Deliveries)
	return slices.DeleteFunc(slices.Clone(r.Publishes), func(p *Publish) bool {
		return p.Outcome != Confirmed || slices.ContainsFunc(got[p.ID], func(d *Delivery) bool { return d.Outcome == Acked })
	})
}

// CheckRedriven requires that each rejected message returns once, without the headers of its death,
// and only to its own queue. It takes the lock.
func (h *History) CheckRedriven(r *Redriven) {
	got, copies, unfinished := ByID(r.Deliveries), ByID(r.Copies), r.Unfinished()
	for _, p := range r.Publishes {
		judge := func(ok, excused bool, what string) {
			h.Judge("redrive", ok, excused, "%s: %v\n  %s", what, p, strings.Join(texts(slices.Concat(got[p.ID], copies[p.ID])), "\n  "))
		}
		judge(!slices.Contains(unfinished, p), false, "a confirmed message is gone")
		judge(unmarked(copies[p.ID]) <= 1, false, "another queue has got a message again")
		rejections, clean, life := 0, true, p.Span
		for _, d := range got[p.ID] {
			if clean, life.To = clean && d.Reason == "", d.From; d.Outcome == Rejected {
				rejections++
			}
		}
		judge(clean, false, "a message has returned as a dead letter")
		judge(unmarked(got[p.ID]) <= 1+rejections, h.Disturbed(life), "a message has returned too often")
	}
}
