package contract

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
	troubled := c.Disturbed(Span{p.From, by})
	switch {
	case c.Deduplicates, p.By.Protocol == StreamProtocol:
		return false
	case c.Linked:
		return troubled || c.Federated && c.During(Span{p.From, by}, Move|Convert)
	}
	return troubled && (p.Delay > 0 || c.EntryDeduplicates && len(c.sent[id]) > 1)
}

// checkRepeats allows each message one delivery without a mark.
func (c *checker) checkRepeats() {
	for _, id := range sorted(c.got) {
		var first *Delivery
		for _, d := range c.got[id] {
			seesLinks := d.By.Protocol == AMQP091
			switch {
			case d.Marked, d.Relayed:
			case c.copied(id, d.From) && (!seesLinks || c.Entry):
			case first == nil:
				first = d
			case c.Type == Stream && d.Offset == first.Offset:
			case c.Type == MQTTClean && d.By != first.By && c.Disturbed(Span{first.From, d.From}): // another session
			case c.Type == MQTTShared && (first.By.To <= d.From || c.Disturbed(Span{first.From, d.From})): // for another member it is new
			default:
				c.report("repeat", "a message came twice without a mark", id)
			}
		}
	}
}

// takenBack reports whether the queue may have taken a delivery back from its consumer by then.
func (c *checker) takenBack(d *Delivery, by time.Duration) bool {
	held := Span{d.From, min(d.To+heardTime, by)}
	return d.By.To <= held.To+clockError || c.Disturbed(held) || c.Lease > 0 && min(d.To, by)-d.From >= c.Lease-clockError
}

// checkHolders requires that a message, and a message group, is with one consumer at a time, and
// that a settled message stays away.
func (c *checker) checkHolders() {
	last := map[string]*Delivery{} // by message, and by group
	for _, d := range c.Deliveries {
		if o := last[d.ID]; o != nil && !c.takenBack(o, d.From) && !c.copied(d.ID, d.From) {
			switch {
			case o.To > d.From:
				c.report("shared", "two consumers held a message", d.ID)
			case o.Outcome != Requeued:
				c.report("again", "a message came again after it was "+string(o.Outcome), d.ID)
			case c.During(Span{o.To, d.From}, Move|Convert): // a quorum queue's next leader may miss the requeue
			case c.RetryDelay > 0 && !c.lasted(Span{o.To, d.From}, c.RetryDelay):
				c.report("early", "a retry came before its time", d.ID)
			}
		}
		key := c.first(d.ID).Key
		if o := last[key]; o != nil && c.Groups && o.To > d.From && !c.takenBack(o, d.From) {
			c.report("shared", "a group had two deliveries at a time", o.ID, d.ID)
		}
		last[d.ID], last[key] = d, d
	}
}

// checkOrder requires that a consumer gets the confirmed messages of a connection in their order,
// apart from marked ones. A message group keeps its order across consumers and redeliveries.
func (c *checker) checkOrder() {
	type flow struct {
		from, to *Connection
		group    string
		priority uint8
		delay    time.Duration
	}
	last := map[flow]*Delivery{}
	for _, d := range c.Deliveries {
		p := c.first(d.ID)
		repeated := len(c.got[d.ID])+len(c.dead[d.ID]) > 1
		f := flow{p.By, d.By, "", p.Priority, p.Delay}
		switch {
		case p.Outcome != Confirmed, d.Relayed:
			continue
		case c.Linked && (c.Overflow == RejectPublish || c.Disturbed(Span{p.From, d.From})): // others overtake what was refused
			continue
		case c.Linked && p.TTL > 0 && len(c.sent[d.ID]) > 1: // the first copy may have expired upstream
			continue
		case repeated && c.copied(d.ID, Never), c.Type == MQTTShared:
			continue
		case c.Groups:
			if f.to, f.group = nil, p.Key; repeated && c.During(Span{d.From, d.From}, Isolate|Cut|Stall) {
				continue // it may come from a former leader
			}
		case d.Marked:
			continue
		}
		if o := last[f]; o != nil && c.first(o.ID).Serial > p.Serial {
			c.report("order", "a message has overtaken another", d.ID, o.ID)
		}
		last[f] = d
	}
}

// markSlack is how many messages a new leader may mark although no consumer held them.
const markSlack = 128

// checkMarks bounds the messages that are marked as redelivered when they first arrive.
func (c *checker) checkMarks() {
	allowed, marked := 0, 0
	for _, conn := range c.Connections {
		allowed += conn.Prefetch
	}
	for _, i := range c.Incidents {
		if i.Effect&Losses != 0 {
			allowed += markSlack
		}
	}
	for _, got := range c.got {
		if got[0].Marked {
			marked++
		}
	}
	if marked > allowed && c.Type == Quorum && !c.Groups && !c.During(Span{0, Never}, Convert) { // the others mark more
		c.report("marked", fmt.Sprintf("%d messages were marked at their first delivery, and at most %d can have been on their way", marked, allowed))
	}
}

// checkOffsets requires that all readers of a stream see one log, without gaps.
func (c *checker) checkOffsets() {
	at, next := map[int64]string{}, map[string]int64{}
	// What the backup found on its way to the stream gets a new offset in the restored copy.
	saved := slices.DeleteFunc(slices.Clone(c.Restored), func(d *Delivery) bool { return !c.direct(c.first(d.ID)) })
	for _, d := range slices.Concat(c.Deliveries, c.Reread, saved) {
		if id, ok := at[d.Offset]; ok && id != d.ID {
			c.report("changed", fmt.Sprint("two messages had the offset ", d.Offset), id, d.ID)
		}
		at[d.Offset] = d.ID
	}
	for _, d := range c.Deliveries {
		want := next[d.By.Client]
		before, known := at[d.Offset-1]
		if expired := c.MaxAge > 0 && (!known || c.lasted(Span{c.first(before).From, d.From}, c.MaxAge)); d.Offset < want || d.Offset > want && !expired {
			c.report("gap", fmt.Sprintf("%s should have got the offset %d", d.By.Name, want), d.ID)
		}
		next[d.By.Client] = d.Offset + 1
	}
}

// skippedOffsets counts the messages of a stream that no reader has got. Retention can remove them.
func (c *checker) skippedOffsets() int {
	seen, end := map[int64]bool{}, int64(0)
	for _, d := range c.Deliveries {
		seen[d.Offset], end = true, max(end, d.Offset+1)
	}
	return int(end) - len(seen)
}

// checkReread requires that a stream still has all that was read from it.
func (c *checker) checkReread() {
	if c.Type != Stream || c.MaxAge > 0 {
		return
	}
	kept := ByID(c.Reread)
	for _, id := range sorted(c.got) {
		if kept[id] == nil && c.confirm(id) != nil {
			c.report("lost", "a message has left its stream", id)
		}
	}
}
