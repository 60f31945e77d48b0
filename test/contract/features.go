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
	if c.MaxLength > 0 {
		c.checkLength(waits)
	}
	if c.MaxStored > 0 {
		c.checkStored(waits)
	}
	if c.Priorities && !c.Groups { // a group that is held is passed over
		c.checkPriorities(waits)
	}
	if c.DeliveryLimit > 0 {
		c.checkDeliveryLimit()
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

// A wait is a time in which a message was ready, if the cluster was calm.
type wait struct {
	Span
	publish *Publish
}

// waits returns the times from the confirms of messages to shortly before their first deliveries, by
// their start. A marked message may have been on its way to another consumer.
func (c *checker) waits() (list []wait) {
	for _, id := range sorted(c.got) {
		p, d := c.first(id), c.got[id][0]
		if p.Outcome == Confirmed && c.direct(p) && !d.Marked && len(c.sent[id]) == 1 {
			list = append(list, wait{Span{p.To, c.taken(d) - travelTime}, p})
		}
	}
	slices.SortStableFunc(list, func(a, b wait) int { return cmp.Compare(a.From, b.From) })
	return list
}

// taken returns the earliest time at which d can have left its queue. After the end of a lease, a
// leader on another node sends ahead, and the consumer's node keeps that for up to a second.
func (c *checker) taken(d *Delivery) time.Duration {
	first := d.From
	if c.Lease > 0 {
		for _, o := range c.Deliveries {
			if o.By == d.By && d.From <= o.To+c.clockError() {
				first = min(first, o.From+c.Lease)
			}
		}
	}
	return max(first, d.From-time.Second)
}

// checkBacklog requires that the weights of the messages that wait together stay within a limit. A
// publisher that the broker holds back can exceed it by a transaction, or by way of an entry.
func (c *checker) checkBacklog(rule string, waits []wait, weight func(*Publish) int, limit func(time.Duration) int) {
	var ready []wait
	for _, w := range waits {
		p := w.publish
		excused := c.slow(Span{p.From, w.From + travelTime}) || (p.By.Transactional || c.Entry) && (rule == "stored" || c.Overflow == BlockPublish)
		if !excused {
			ready = append(ready, w)
		}
		ready = slices.DeleteFunc(ready, func(o wait) bool { return o.To <= w.From })
		sum := 0
		for _, o := range ready {
			sum += weight(o.publish)
		}
		c.judge(rule, sum <= limit(w.From), excused, fmt.Sprintf("it had at least %d at %v, above %d", sum, w.From, limit(w.From)), p.ID)
	}
}

// checkLength requires that no more messages are ready than the limit allows. The node of an MQTT
// session takes more from its queue than the client has room for.
func (c *checker) checkLength(waits []wait) {
	if c.settles() {
		c.checkBacklog("length", waits, func(*Publish) int { return 1 }, func(t time.Duration) int { return c.MaxLength * c.scale(t) })
	}
}

// checkStored requires that the virtual host exceeds its quota of bytes by a few messages at most.
func (c *checker) checkStored(waits []wait) {
	const small = 256 // a large message counts as one of the few
	c.checkBacklog("stored", waits, func(p *Publish) int { return min(p.Size, small) }, func(time.Duration) int { return 2 * c.MaxStored })
}

// checkPriorities requires that no message is delivered while one of a higher priority is ready.
func (c *checker) checkPriorities(waits []wait) {
	for _, w := range waits {
		if w.publish.Priority == 0 {
			continue
		}
		ready, ids := Span{w.From + travelTime, w.To}, []string{w.publish.ID}
		if ready.From >= ready.To {
			continue
		}
		for _, d := range c.Deliveries {
			if len(ids) == 1 && ready.From < d.From && d.From < ready.To && c.first(d.ID).Priority < w.publish.Priority {
				ids = append(ids, d.ID)
			}
		}
		c.judge("priority", len(ids) == 1, c.slow(Span{w.From, w.To + travelTime}), "a message of a lower priority went first", ids...)
	}
}

// checkTTL requires that no message is delivered after its time to live.
func (c *checker) checkTTL() {
	for _, d := range c.Deliveries {
		attempts := c.sent[d.ID]
		p := attempts[len(attempts)-1]
		if p.TTL == 0 && c.TTL == 0 || p.Outcome != Confirmed || !c.direct(p) || c.Type == MQTTClean {
			continue
		}
		ttl := min(cmp.Or(p.TTL, Never), cmp.Or(c.scaled(c.TTL, p.To), Never))
		// MQTT must send a message again that it has begun to deliver.
		excused := c.slow(Span{p.From, d.From}) || c.jumped <= d.From || d.By.Protocol == MQTT && (d.Marked || c.TTL > 0)
		c.judge("ttl", d.From <= p.To+ttl+travelTime, excused, "a message was delivered after its TTL", d.ID)
	}
}

// checkRetention requires that a stream delivers no message that is too old.
func (c *checker) checkRetention() {
	for _, d := range slices.Concat(c.Deliveries, c.Reread) {
		// A reader that takes its time may find an old message in its buffer.
		if p := c.confirm(d.ID); p != nil && c.direct(p) && len(c.sent[d.ID]) == 1 {
			expired := p.To + c.scaled(c.MaxAge, d.From) + time.Second
			c.judge("retention", d.From <= expired, c.jumped <= d.From || d.By.From <= expired && c.slow(d.Span), "a message was delivered after its max-age", d.ID)
		}
	}
}

func (c *checker) checkDelays() {
	for _, d := range slices.Concat(c.Deliveries, c.Letters, c.Restored, c.Reread) {
		if p := c.first(d.ID); p.Delay > 0 {
			c.judge("early", c.lasted(Span{p.From, d.From}, p.Delay), c.jumped <= d.From, "a delayed message came before its time", d.ID)
		}
	}
}

// requeued reports whether the queue has surely heard of the requeue of o when it sends d.
func (c *checker) requeued(o, d *Delivery) bool {
	return o.Outcome == Requeued && o.To <= d.From && !c.takenBack(o, d.From) && !c.copied(d.ID, d.From) && !c.troubled(Span{o.From, d.From}) &&
		!c.During(Span{o.To, d.From}, Move|Convert)
}

func (c *checker) checkRetries() {
	for _, id := range sorted(c.got) {
		for i, d := range c.got[id][1:] {
			if o := c.got[id][i]; o.Outcome == Requeued {
				c.judge("early", c.lasted(Span{o.To, d.From}, c.RetryDelay), !c.requeued(o, d), "a retry came before its time", id)
			}
		}
	}
}

// checkDeliveryLimit requires that a message stays away once it was requeued more often than the limit.
func (c *checker) checkDeliveryLimit() {
	for _, id := range sorted(c.got) {
		failed, counted := 0, 0
		for i, o := range c.got[id] {
			if o.Outcome != Requeued {
				continue
			}
			next := &Delivery{Span: Span{o.To, o.To}, ID: id}
			if i+1 < len(c.got[id]) {
				next = c.got[id][i+1]
			}
			if failed++; c.requeued(o, next) {
				counted++
			}
			if limit := c.DeliveryLimit * c.scale(next.From); failed > limit {
				c.judge("limit", next.By == nil, counted <= limit, "a message was delivered beyond its limit", id)
			}
		}
	}
}

// checkLeases requires that a message comes again if a consumer holds it beyond its lease. The
// consumer's node keeps the lease, whatever happens to others.
func (c *checker) checkLeases() {
	for _, d := range c.Deliveries {
		lease := c.scaled(c.Lease, d.To)
		if c.Lease == 0 || d.To == Never || d.To-d.From < lease+lease/10+travelTime || c.sent[d.ID] == nil {
			continue
		}
		got := c.got[d.ID]
		excused := c.jumped <= d.To || c.mayNotReturn(d.ID)
		c.judge("lease", got[len(got)-1] != d || c.dead[d.ID] != nil, excused, "a message stayed with its consumer beyond its lease", d.ID)
	}
}

// checkRate requires that publishers get no more confirms than the quota allows, from the start of
// each batch to the next fault. A transaction passes as a whole.
func (c *checker) checkRate() {
	confirmed := slices.DeleteFunc(slices.Clone(c.Publishes), func(p *Publish) bool {
		return p.Outcome != Confirmed || p.By.Transactional || c.Linked && p.By.Protocol != StreamProtocol
	})
	slices.SortStableFunc(confirmed, func(a, b *Publish) int { return cmp.Compare(a.To, b.To) })
	starts := map[time.Duration]*Publish{}
	for _, p := range confirmed {
		starts[p.From] = p
	}
	const burst = 2 // seconds
	for _, from := range sorted(starts) {
		count, ok := 0, true
		for _, p := range confirmed {
			if p.From >= from && !c.troubled(Span{from, p.To}) {
				count++
				ok = ok && float64(count) <= float64(c.MaxRate)*((p.To-from).Seconds()+burst)
			}
		}
		c.judge("rate", ok, count == 0 || c.jumped < Never, "publishers exceeded the rate from this message on", starts[from].ID)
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
		c.judge("removed", len(kept) == 0, c.slow(Span{i.To, i.To + travelTime}), fmt.Sprint("a message has outlasted\n  ", i), kept...)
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
				if c.counts.count("altered", false); got != want {
					c.report("altered", fmt.Sprintf("%s got the %s %q, not %q", d.By.Name, name, got, want), d.ID)
				}
			}
		}
	}
}
