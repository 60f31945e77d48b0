package contract

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// checkFeatures applies the obligation of each feature that the queue has.
func (c *checker) checkFeatures() {
	waits := c.waits()
	c.checkProperties()
	c.checkDelays()
	c.checkTTL()
	c.checkRemovals(waits)
	c.checkPause()
	if c.capacity() > 0 && c.settles() {
		c.checkLength(waits)
	}
	if c.MaxStored > 0 {
		c.checkStored(waits)
	}
	if c.Priorities && !c.Groups { // a group that is held is passed over
		c.checkPriorities(waits)
	}
	if c.TwoPriorities && c.showsTurns() {
		c.checkTwoPriorities(waits)
	}
	if c.RequeuesToBack && !c.Groups && c.RetryDelay == 0 { // these keep the order
		c.checkRequeuesToBack(waits)
	}
	if c.DeliveryLimit > 0 {
		c.checkDeliveryLimit()
	}
	if c.settles() {
		c.checkDeliveryCounts()
	}
	if c.DeliveryRate > 0 {
		c.checkPace()
	}
	if c.RetryDelay > 0 {
		c.checkRetries()
	}
	if c.MaxAge > 0 {
		c.checkRetention()
	}
	if c.MaxRate > 0 {
		c.checkRate()
	}
}

// scale returns the most by which a policy has multiplied the queue's limits by that time.
func (c *checker) scale(by time.Duration) int {
	if c.reconfigured <= by {
		return 2
	}
	return 1
}

func (c *checker) scaled(d, by time.Duration) time.Duration { return d * time.Duration(c.scale(by)) }

// checkPriorities requires that no message is delivered while one of a higher priority is ready.
func (c *checker) checkPriorities(waits []wait) {
	for _, w := range waits {
		if w.publish.Priority == 0 || w.delivery.From-w.From <= 2*travelTime {
			continue
		}
		ids := []string{w.publish.ID}
		for _, d := range c.Deliveries {
			if len(ids) == 1 && d.From < w.To && c.first(d.ID).Priority < w.publish.Priority && w.From < c.left(d) {
				ids = append(ids, d.ID)
			}
		}
		c.judge("priority", len(ids) == 1, w.To <= w.From+travelTime, "a message of a lower priority went first", ids...)
	}
}

// checkTTL requires that no message leaves for a consumer after its time to live, which is the shorter
// of its own and the queue's.
func (c *checker) checkTTL() {
	for _, d := range c.Deliveries {
		attempts := c.sent[d.ID]
		p := attempts[len(attempts)-1]
		if p.TTL == 0 && c.TTL == 0 || p.Outcome != Confirmed || !c.direct(p) || c.Type == MQTTClean {
			continue
		}
		expired := c.lastArrival(attempts, d) + min(cmp.Or(p.TTL, Never), cmp.Or(c.scaled(c.TTL, p.To), Never))
		latest := c.afterRejoins(p.From, expired)
		inTime := c.left(d) <= expired+c.clockError()
		rested := !inTime && c.left(d) <= latest+c.clockError()
		// MQTT must send a message again that it has begun to deliver.
		excused := rested || c.mayComeLate(d, latest) || (d.By.Protocol == MQTT && d.Marked)
		c.judge("ttl", inTime, excused, "a message was delivered after its TTL", d.ID)
	}
}

// lastArrival returns when the message of d has reached its queue at the latest, which starts its TTL. An
// attempt that was not confirmed can arrive after the confirmed one, if a node held it while it was cut off.
func (c *checker) lastArrival(attempts []*Publish, d *Delivery) time.Duration {
	last := attempts[len(attempts)-1].To
	for _, at := range c.Exits[d.ID].Entered {
		if len(attempts) > 1 && at <= d.From {
			last = max(last, at)
		}
	}
	return last
}

// afterRejoins moves the deadline of a message by the rejoins in its life. "Until the node starts,
// nothing in [its classic queues] expires." (docs/runbook.md)
func (c *checker) afterRejoins(published, deadline time.Duration) time.Duration {
	for _, i := range c.Incidents {
		if i.Effect&Refill != 0 && i.To != Never && !c.replicated(i.To) && i.Overlaps(Span{published, deadline}) {
			deadline += i.To - i.From
		}
	}
	return deadline
}

// mayComeLate reports whether a fault hides on which side of a deadline d has left its queue.
func (c *checker) mayComeLate(d *Delivery, deadline time.Duration) bool {
	return c.jumps.touch(Span{c.first(d.ID).From, d.From}) || (c.slow(d.By, d.From-travelTime) && c.left(d) <= deadline)
}

// checkRetention requires that a stream delivers no message that is too old.
func (c *checker) checkRetention() {
	for _, d := range slices.Concat(c.Deliveries, c.Reread) {
		// A reader that takes its time may find an old message in its buffer.
		if p := c.confirm(d.ID); p != nil && c.direct(p) && len(c.sent[d.ID]) == 1 {
			expired := p.To + c.scaled(c.MaxAge, d.From) + time.Second
			c.judge("retention", d.From <= expired, c.mayComeLate(d, expired), "a message was delivered after its max-age", d.ID)
		}
	}
}

func (c *checker) checkDelays() {
	for _, d := range slices.Concat(c.Deliveries, c.Letters, c.Restored, c.Reread) {
		if p := c.first(d.ID); p.Delay > 0 {
			c.judgeWait(Span{p.From, d.From}, p.Delay, false, "a delayed message came before its time", d.ID)
		}
	}
}

// judgeWait requires that a message has waited for at least d in s.
func (c *checker) judgeWait(s Span, d time.Duration, excused bool, what, id string) {
	why := c.elapsed(s, d)
	c.judge("early", why == goodCause, excused || why == onlyExcuse || c.jumps.touch(s), what, id)
}

// requeued reports whether the queue has surely heard of the requeue of o when it sends d.
func (c *checker) requeued(o, d *Delivery) bool {
	return o.Outcome == Requeued && o.To <= d.From && !c.takenBack(o, d.From) && !c.copied(d.ID, d.From) && !c.stale(d, o)
}

func (c *checker) checkRetries() {
	for _, id := range sorted(c.got) {
		for i, d := range c.got[id][1:] {
			if o := c.got[id][i]; o.Outcome == Requeued {
				c.judgeWait(Span{o.To, d.From}, c.RetryDelay, !c.requeued(o, d), "a retry came before its time", id)
			}
		}
	}
}

// requeues counts those among earlier deliveries, and those that the queue surely knows when it sends d.
func (c *checker) requeues(earlier []*Delivery, d *Delivery) (sent, known int) {
	for _, o := range earlier {
		if o.Outcome == Requeued {
			sent++
		}
		if c.requeued(o, d) {
			known++
		}
	}
	return sent, known
}

// checkDeliveryLimit requires that a message stays away once it was requeued more often than the limit.
func (c *checker) checkDeliveryLimit() {
	for _, id := range sorted(c.got) {
		got := c.got[id]
		for i, o := range got {
			if o.Outcome != Requeued {
				continue
			}
			next := &Delivery{Span: Span{o.To, o.To}, ID: id, By: o.By}
			last := i+1 == len(got)
			if !last {
				next = got[i+1]
			}
			sent, known := c.requeues(got[:i+1], next)
			if limit := c.DeliveryLimit * c.scale(next.From); sent > limit {
				c.judge("limit", last, known <= limit, "a message was delivered beyond its limit", id)
			}
		}
	}
}

// checkDeliveryCounts requires that x-delivery-count has each requeue, wherever the queue has moved.
func (c *checker) checkDeliveryCounts() {
	for _, id := range sorted(c.got) {
		for i, d := range c.got[id] {
			counts := c.DeliveryLimit > 0 || c.RetryDelay > 0 || c.replicated(d.From)
			if sent, known := c.requeues(c.got[id][:i], d); counts && sent > 0 && d.By.Protocol == AMQP091 {
				c.judge("counted", d.Failures >= sent, known == 0 || (known <= d.Failures && d.Failures < sent), "a delivery count lacks a requeue", id)
			}
		}
	}
}

// checkLeases requires that a message comes again if a consumer holds it beyond its lease. The
// consumer's node keeps the lease, and stops it only while it holds its clients back.
func (c *checker) checkLeases() {
	for _, d := range c.Deliveries {
		lease := c.scaled(c.Lease, d.To)
		over := lease + lease/10 + travelTime
		if c.Lease == 0 || d.To == Never || d.To-d.From < over || c.sent[d.ID] == nil {
			continue
		}
		got := c.got[d.ID]
		excused := c.mayNotReturn(d.ID) || c.doubts(heldClient, d.By.Node).longestGap(d.Span) < over
		c.judge("lease", got[len(got)-1] != d || c.dead[d.ID] != nil, excused, "a message stayed with its consumer beyond its lease", d.ID)
	}
}

// checkRate requires that publishers get no more confirms than the quota allows, from the start of
// each batch on, through the nodes that no fault has struck since. A transaction passes as a whole.
func (c *checker) checkRate() {
	confirmed := slices.DeleteFunc(slices.Clone(c.Publishes), func(p *Publish) bool {
		resent := p.QoS == 2 && (p.Stray || p != c.first(p.ID)) // the first attempt may have paid for it
		return p.Outcome != Confirmed || resent || p.By.Transactional || c.Linked && p.By.Protocol != StreamProtocol
	})
	slices.SortStableFunc(confirmed, func(a, b *Publish) int { return cmp.Compare(a.To, b.To) })
	starts := map[time.Duration]*Publish{}
	for _, p := range confirmed {
		starts[p.From] = p
	}
	const burst = 2 // seconds
	for _, from := range sorted(starts) {
		metered := func(p *Publish) bool { return !c.doubts(unmetered, p.By.Node).touch(Span{from, p.To}) }
		keeps := func(counts func(*Publish) bool) bool {
			count := 0
			return !slices.ContainsFunc(confirmed, func(p *Publish) bool {
				if p.From < from || !counts(p) {
					return false
				}
				count++
				return float64(count) > float64(c.MaxRate)*((p.To-from).Seconds()+burst)
			})
		}
		ok := keeps(func(*Publish) bool { return true })
		excused := (!ok || !metered(starts[from])) && keeps(metered)
		c.judge("rate", ok, excused, "publishers exceeded the rate from this message on", starts[from].ID)
	}
}

// checkPace requires that no period has more deliveries than max-delivery-rate allows, plus a burst of
// one message and a tenth of a second's worth.
func (c *checker) checkPace() {
	left := make([]time.Duration, len(c.Deliveries))
	for i, d := range c.Deliveries {
		left[i] = c.left(d)
	}
	for i, first := range c.Deliveries {
		count, ok := 0, true
		for k, d := range c.Deliveries[i:] {
			if left[i+k] >= left[i] {
				count++
				ok = ok && float64(count) <= float64(c.DeliveryRate)*((d.From-left[i]).Seconds()+0.1)+1
			}
		}
		c.judge("paced", ok, false, "deliveries exceeded their rate from this message on", first.ID)
	}
}

// checkRemovals requires that a message that was ready at a purge, or at the deletion of its queue,
// never comes.
func (c *checker) checkRemovals(waits []wait) {
	for _, i := range c.own {
		if i.Effect&(Purge|Delete) == 0 || i.Err != nil || i.To == Never {
			continue
		}
		var kept []string
		for _, w := range waits {
			if w.From < i.From && w.To > i.To && len(kept) == 0 {
				kept = append(kept, w.publish.ID)
			}
		}
		c.judge("removed", len(kept) == 0, c.undeleted(i, Never), fmt.Sprint("a message has outlasted\n  ", i), kept...)
	}
}

// checkPause requires that nothing which is published during a pause arrives before its end.
func (c *checker) checkPause() {
	for _, d := range c.Deliveries {
		if from := c.first(d.ID).From; c.Paused.From < from && from < c.Paused.To {
			c.judge("paused", d.From >= c.Paused.To, false, "a paused queue has delivered a message", d.ID)
		}
	}
}

// checkProperties compares the headers and properties that both protocols have.
func (c *checker) checkProperties() {
	for _, d := range slices.Concat(c.Deliveries, c.Letters, c.Restored, c.Reread) {
		for name, got := range d.Properties {
			if want, ok := c.first(d.ID).Properties[name]; ok {
				c.counts.count("altered", got == want, false)
				if got != want {
					c.report("altered", fmt.Sprintf("%s got the %s %q, not %q", d.By.Name, name, got, want), d.ID)
				}
			}
		}
	}
}
