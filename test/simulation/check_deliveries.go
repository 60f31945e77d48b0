package simulation

import (
	"fmt"
	"slices"
	"time"
)

// heardTime is how long a healthy cluster may take to pass on and store a settlement.
const heardTime = 2 * time.Second

// copied reports whether the queue may hold a second copy of a message by that time, which the
// consumer cannot tell from the first.
func (c *checker) copied(id string, by time.Duration) bool {
	p := c.first(id)
	troubled := c.disturbed(span{p.from, by})
	switch {
	case c.has(dedupQueue), p.by.client == publishStream:
		return false
	case c.has(links...):
		return troubled || c.has(federatedQueue) && c.during(span{p.from, by}, relocations...)
	}
	return troubled && (p.delay > 0 || c.has(dedupExchange) && len(c.sent[id]) > 1)
}

// checkRepeats allows each message one delivery without a mark.
func (c *checker) checkRepeats() {
	for _, id := range sorted(c.got) {
		var first *delivery
		for _, d := range c.got[id] {
			seesLinks := parts{consume091, consumeTx, consumeGet}.has(d.by.client)
			switch {
			case d.marked, d.relayed:
			case c.copied(id, d.from) && (!seesLinks || c.entry() == entryExchange):
			case first == nil:
				first = d
			case c.has(stream) && d.offset == first.offset:
			case c.has(mqttClean) && d.by != first.by && c.disturbed(span{first.from, d.from}): // another session
			case c.has(mqttShared) && (first.by.to <= d.from || c.disturbed(span{first.from, d.from})): // for another member it is new
			default:
				c.report("repeat", "a message came twice without a mark", id)
			}
		}
	}
}

// takenBack reports whether the queue may have taken a delivery back from its consumer by then.
func (c *checker) takenBack(d *delivery, by time.Duration) bool {
	held := span{d.from, min(d.to+heardTime, by)}
	return d.by.to <= held.to+clockError || c.disturbed(held) || c.has(leases) && min(d.to, by)-d.from >= leaseTime-clockError
}

// checkHolders requires that a message, and a message group, is with one consumer at a time, and
// that a settled message stays away.
func (c *checker) checkHolders() {
	last := map[string]*delivery{} // by message, and by group
	for _, d := range c.deliveries {
		if o := last[d.id]; o != nil && !c.takenBack(o, d.from) && !c.copied(d.id, d.from) {
			switch {
			case o.to > d.from:
				c.report("shared", "two consumers held a message", d.id)
			case o.outcome != requeued:
				c.report("again", "a message came again after it was "+string(o.outcome), d.id)
			case c.during(span{o.to, d.from}, relocations...): // a quorum queue's next leader may miss the requeue
			case c.has(delayedRetry) && !c.lasted(span{o.to, d.from}, retryTime):
				c.report("early", "a retry came before its time", d.id)
			}
		}
		key := c.first(d.id).key
		if o := last[key]; o != nil && c.has(groups) && o.to > d.from && !c.takenBack(o, d.from) {
			c.report("shared", "a group had two deliveries at a time", o.id, d.id)
		}
		last[d.id], last[key] = d, d
	}
}

// checkOrder requires that a consumer gets the confirmed messages of a connection in their order,
// apart from marked ones. A message group keeps its order across consumers and redeliveries.
func (c *checker) checkOrder() {
	type flow struct {
		from, to *connection
		group    string
		priority uint8
		delay    time.Duration
	}
	last := map[flow]*delivery{}
	for _, d := range c.deliveries {
		p := c.first(d.id)
		repeated := len(c.got[d.id])+len(c.dead[d.id]) > 1
		f := flow{p.by, d.by, "", p.priority, p.delay}
		switch {
		case p.outcome != confirmed, d.relayed:
			continue
		case c.has(links...) && (c.has(rejectPublish) || c.disturbed(span{p.from, d.from})): // others overtake what was refused
			continue
		case c.has(links...) && p.ttl > 0 && len(c.sent[d.id]) > 1: // the first copy may have expired upstream
			continue
		case repeated && c.copied(d.id, never), c.has(mqttShared):
			continue
		case c.has(groups):
			if f.to, f.group = nil, p.key; repeated && c.during(span{d.from, d.from}, isolate, cutLink, hungDisk) {
				continue // it may come from a former leader
			}
		case d.marked:
			continue
		}
		if o := last[f]; o != nil && c.first(o.id).serial > p.serial {
			c.report("order", "a message has overtaken another", d.id, o.id)
		}
		last[f] = d
	}
}

// markSlack is how many messages a new leader may mark although no consumer held them.
const markSlack = 128

// checkMarks bounds the messages that are marked as redelivered when they first arrive.
func (c *checker) checkMarks() {
	allowed, marked := 0, 0
	for _, conn := range c.connections {
		allowed += conn.prefetch
	}
	for _, i := range c.incidents {
		if losses.has(i.part) {
			allowed += markSlack
		}
	}
	for _, got := range c.got {
		if got[0].marked {
			marked++
		}
	}
	if marked > allowed && c.has(quorum) && !c.has(groups) && !c.during(span{0, never}, convert) { // the others mark more
		c.report("marked", fmt.Sprintf("%d messages were marked at their first delivery, and at most %d can have been on their way", marked, allowed))
	}
}

// checkOffsets requires that all readers of a stream see one log, without gaps.
func (c *checker) checkOffsets() {
	at, next := map[int64]string{}, map[part]int64{}
	// What the backup found on its way to the stream gets a new offset in the restored copy.
	saved := slices.DeleteFunc(slices.Clone(c.restored), func(d *delivery) bool { return !c.direct(c.first(d.id)) })
	for _, d := range slices.Concat(c.deliveries, c.reread, saved) {
		if id, ok := at[d.offset]; ok && id != d.id {
			c.report("changed", fmt.Sprint("two messages had the offset ", d.offset), id, d.id)
		}
		at[d.offset] = d.id
	}
	for _, d := range c.deliveries {
		want := next[d.by.client]
		before, known := at[d.offset-1]
		if expired := c.has(retention) && (!known || c.lasted(span{c.first(before).from, d.from}, retentionTime)); d.offset < want || d.offset > want && !expired {
			c.report("gap", fmt.Sprintf("%s should have got the offset %d", d.by.name, want), d.id)
		}
		next[d.by.client] = d.offset + 1
	}
}

// skippedOffsets counts the messages of a stream that no reader has got. Retention can remove them.
func (c *checker) skippedOffsets() int {
	seen, end := map[int64]bool{}, int64(0)
	for _, d := range c.deliveries {
		seen[d.offset], end = true, max(end, d.offset+1)
	}
	return int(end) - len(seen)
}

// checkReread requires that a stream still has all that was read from it.
func (c *checker) checkReread() {
	if !c.has(stream) || c.has(retention) {
		return
	}
	kept := byID(c.reread)
	for _, id := range sorted(c.got) {
		if kept[id] == nil && c.confirm(id) != nil {
			c.report("lost", "a message has left its stream", id)
		}
	}
}
