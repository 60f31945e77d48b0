package contract

import (
	"fmt"
	"slices"
	"time"
)

// The rows of a Tally for the last acknowledgements before a switchover. The first has no excuses.
const (
	Switched           = "switched"
	SwitchedAmidFaults = "switched (amid faults)"
)

// CheckHalt requires that a switchover keeps the last acknowledgements, which checkReturns excuses. At
// the start of halt all nodes of the primary still served, and at its end the primary had another role.
// It takes the lock.
func (h *History) CheckHalt(halt Span) {
	h.Lock()
	defer h.Unlock()
	for _, q := range h.Queues {
		if c := newChecker(h, q); c.settles() {
			c.checkHalt(halt)
			c.conclude()
		}
	}
}

func (c *checker) checkHalt(halt Span) {
	last := Span{halt.From - lateTime, halt.To}
	faulty := slices.ContainsFunc(c.Incidents, func(i *Incident) bool {
		return i.Effect&Switch == 0 && i.Effect&(Losses|Slow|Alarm|Convert) != 0 && i.Felt().Overlaps(last)
	})
	what := fmt.Sprint("a message came again after the switchover at ", halt.From)
	for _, d := range c.Deliveries {
		if d.Outcome != Acked || !last.Overlaps(Span{d.To, d.To}) || d.By.From > halt.From {
			continue
		}
		taken := slices.ContainsFunc(c.Exits[d.ID].Consumed, func(t time.Duration) bool {
			return t <= halt.To && (d.By.AutoAck || d.To <= t)
		})
		ok := c.returnsAfter(d, halt.From) < max(c.Copies[d.ID], 1)
		switch {
		case !faulty && (taken || c.mustBeTaken(d, halt.From)):
			c.judge(Switched, ok, false, what, d.ID)
		case taken:
			c.judge(SwitchedAmidFaults, ok, c.mayForget(Span{d.From, halt.To + lateTime}), what, d.ID)
		}
	}
}

// mustBeTaken reports whether a calm cluster that served until then has got the acknowledgement of d.
func (c *checker) mustBeTaken(d *Delivery, until time.Duration) bool {
	committed := !d.By.Transactional || d.Committed > 0
	return d.To < until && until < d.By.To && committed && !c.outlived(d, Never)
}

// returnsAfter returns how many copies of the message of d have surely come to connections that began
// after the given time. A forced promotion may repeat anything, and so ends the count.
func (c *checker) returnsAfter(d *Delivery, since time.Duration) int {
	came, final := 0, 0
	for _, o := range c.got[d.ID] {
		if o.By.From > since && o.From > d.To && (c.Promotion == nil || o.From < c.Promotion.From) {
			came = 1
			if o.Outcome == Acked && !c.mayReturn(o, Never) && !c.stale(o, o) {
				final++
			}
		}
	}
	return max(came, final)
}

// mayForget reports whether a fault during s can have cost the queue what it had not stored yet.
func (c *checker) mayForget(s Span) bool {
	return slices.ContainsFunc(c.Incidents, func(i *Incident) bool {
		return i.Effect&Switch == 0 && i.Effect&Losses&^(Drain|Reset) != 0 && s.Overlaps(Span{i.From - i.Undoes, i.To})
	})
}
