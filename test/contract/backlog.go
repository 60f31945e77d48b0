package contract

import (
	"fmt"
	"slices"
	"time"
)

// A bound limits the messages that are ready together.
type bound struct {
	rule   string
	weight func(*Publish) int
	limit  func(at time.Duration) int
	blocks bool                // the broker keeps it by holding publishers back
	lapses func(*Publish) bool // a fault may have let that message pass
}

// checkBound judges the backlog at each instant at which messages were confirmed.
func (c *checker) checkBound(b bound, waits []wait) {
	var ready, checked []wait // the latter lacks those that may have passed the bound
	lapsed := false
	for i, w := range waits {
		p := w.publish
		over := func(o wait) bool { return o.To <= w.From }
		ready, checked = slices.DeleteFunc(append(ready, w), over), slices.DeleteFunc(checked, over)
		// The publisher to a deduplicating exchange waits only afterwards.
		passes := b.lapses(p) || (b.blocks && c.EntryDeduplicates && p.By.Protocol != MQTT)
		if !passes && !over(w) {
			checked = append(checked, w)
		}
		lapsed = lapsed || passes
		if i+1 < len(waits) && waits[i+1].From == w.From {
			continue
		}
		sum, limit := b.load(checked, p), b.limit(w.From)
		ok := b.load(ready, p) <= limit
		// An earlier transaction may have exceeded the limit, and then only a lapse lets a message pass.
		excused := lapsed || !ok && (sum <= limit || b.blocks && c.overdueDuring(p.Span))
		excused = excused || c.RealTime && c.slow(w.delivery.By, w.From)
		c.judge(b.rule, ok, excused, fmt.Sprintf("it had at least %d at %v, above %d", sum, w.From, limit), p.ID)
		lapsed = false
	}
}

// overdueDuring reports whether a consumer held a message beyond its lease during s. It gets no more for
// a while, so its node returns what the queue has already sent. The queue may have given that room away.
func (c *checker) overdueDuring(s Span) bool {
	return slices.ContainsFunc(c.Deliveries, func(d *Delivery) bool { return d.Overlaps(s) && c.outlived(d, s.To) })
}

// load returns the weight that must be within the limit when p is confirmed. A transaction waits for
// some room and then passes as a whole, so its messages count only against later publishes.
func (b bound) load(ready []wait, p *Publish) (sum int) {
	for _, o := range ready {
		if !b.blocks || !o.publish.By.Transactional || o.From+travelTime < p.From {
			sum += b.weight(o.publish)
		}
	}
	return sum
}

// checkLength requires that no more messages or bytes are ready than the limit allows.
func (c *checker) checkLength(waits []wait) {
	rule := "length"
	if c.MaxBytes > 0 {
		rule = "bytes"
	}
	c.checkBound(bound{
		rule:   rule,
		weight: c.weight,
		limit:  func(at time.Duration) int { return c.capacity() * c.scale(at) },
		blocks: c.Overflow == BlockPublish,
		lapses: func(p *Publish) bool {
			return c.Overflow == BlockPublish && c.failedOver(Span{p.To, p.To})
		},
	}, waits)
}

// capacity returns the queue's limit in the unit of weight, or 0. No queue has both limits.
func (c *checker) capacity() int { return max(c.MaxLength, c.MaxBytes) }

func (c *checker) weight(p *Publish) int {
	if c.MaxBytes > 0 {
		return p.BodyLen
	}
	return 1
}

// checkStored requires that the virtual host exceeds its quota of bytes by a few messages at most.
func (c *checker) checkStored(waits []wait) {
	const small = 256 // a large message counts as one of the few
	c.checkBound(bound{
		rule:   "stored",
		weight: func(p *Publish) int { return min(p.Size, small) },
		limit:  func(time.Duration) int { return 2 * c.MaxStored },
		blocks: true,
		lapses: func(p *Publish) bool { // "Queues without a leader do not count as stored."
			last := Span{p.To - lateTime, p.To}
			return tookOver(c.Takeovers, last) || c.doubts(unmetered, p.By.Node).touch(last) || c.slow(p.By, p.To)
		},
	}, waits)
}

// overfull reports whether the queue can have had more than its limit during s.
func (c *checker) overfull(s Span) bool {
	return c.overfullWith(s, func(*Delivery) bool { return false })
}

// overfullByFault is overfull with the acknowledged messages that a fault may have brought back.
func (c *checker) overfullByFault(s Span) bool {
	return c.overfullWith(s, func(d *Delivery) bool { return c.mayReturn(d, s.To) || c.stale(d, d) || c.copied(d.ID, s.To) })
}

func (c *checker) overfullWith(s Span, isBack func(acked *Delivery) bool) bool {
	sum := 0
	for id, attempts := range c.sent {
		got, last := c.got[id], attempts[len(attempts)-1]
		gone := len(got) > 0 && got[len(got)-1].Outcome == Acked && got[len(got)-1].To < s.From && c.dead[id] == nil
		gone = gone && !isBack(got[len(got)-1])
		turnedAway := c.Copies != nil && c.Copies[id] == 0 && last.Outcome == Refused && last.To < s.From
		if !gone && !turnedAway && attempts[0].From <= s.To {
			sum += c.weight(last) * max(1, c.Copies[id])
		}
		if sum > c.capacity() {
			return true
		}
	}
	return false
}
