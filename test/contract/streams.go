package contract

import (
	"fmt"
	"math"
	"slices"
)

// trims reports whether retention removes messages from a stream.
func (c *checker) trims() bool { return c.MaxAge > 0 || c.MaxSize }

// firstKept returns the offset below which retention may have removed messages. It may still run
// between the last readers.
func (c *checker) firstKept() (first int64) {
	if !c.trims() {
		return 0
	}
	if len(c.Reread) == 0 {
		return math.MaxInt64
	}
	next := map[string]int64{}
	for _, d := range c.Reread {
		if d.Offset > next[d.By.Client] {
			first = max(first, d.Offset)
		}
		next[d.By.Client] = d.Offset + 1
	}
	return first
}

// trimmedUnread counts the messages that retention may have removed before any reader got them.
func (c *checker) trimmedUnread() int {
	first, seen, end := c.firstKept(), map[int64]bool{}, int64(0)
	for _, d := range slices.Concat(c.Deliveries, c.Reread) {
		if end = max(end, d.Offset+1); d.Offset < first {
			seen[d.Offset] = true
		}
	}
	return int(min(first, end)) - len(seen)
}

// readPast reports whether a reader of a stream has got a later message before p was old enough to go.
func (c *checker) readPast(p *Publish) bool {
	successor := c.Promotion.Succeeds(p.By.Node, p.To)
	return c.direct(p) && !c.MaxSize && slices.ContainsFunc(c.Deliveries, func(d *Delivery) bool {
		young := p.To < d.From && !c.lasted(Span{c.first(p.ID).From, d.From}, c.MaxAge)
		return young && c.bySuccessor(d) == successor && c.sent[d.ID] != nil && c.first(d.ID).From > p.To
	})
}

// checkStream requires that all clients of a stream have written and read one log.
func (c *checker) checkStream() {
	at, of := map[int64]string{}, map[string]int64{}
	// What the backup found on its way to the stream gets a new offset in the restored copy.
	saved := slices.DeleteFunc(slices.Clone(c.Restored), func(d *Delivery) bool { return !c.direct(c.first(d.ID)) })
	for _, d := range slices.Concat(c.Deliveries, c.Reread, saved) {
		id, known := at[d.Offset]
		c.judge("changed", !known || id == d.ID, false, "an offset had two messages", id, d.ID)
		if known {
			continue
		}
		if _, twice := of[d.ID]; twice && !slices.ContainsFunc(c.got[d.ID], func(d *Delivery) bool { return d.Relayed }) {
			c.judge("repeat", false, c.copied(d.ID, Never), fmt.Sprintf("a message has the offsets %d and %d", of[d.ID], d.Offset), d.ID)
		}
		at[d.Offset], of[d.ID] = d.ID, d.Offset
	}
	c.checkReaders(at)
	c.checkAppends(at)
}

// checkReaders requires that each reader gets consecutive offsets from 0. It may skip what retention
// has removed, and go back when it resumes at an offset that the broker keeps.
func (c *checker) checkReaders(at map[int64]string) {
	first, next := c.firstKept(), map[string]int64{}
	for _, d := range slices.Concat(c.Deliveries, c.Reread) {
		want := next[d.By.Client]
		before, known := at[d.Offset-1]
		// Messages go on ageing after the last readers have begun.
		gone := d.Offset <= first || c.MaxAge > 0 && known && d.From > c.Reread[0].From
		trimmed := d.Offset > want && gone && (c.MaxSize || !known || c.lasted(Span{c.first(before).From, d.From}, c.MaxAge))
		c.counts.count("gap", d.Offset <= want, trimmed)
		if (d.Offset > want && !trimmed) || (d.Offset < want && !d.Resumed) {
			c.report("gap", fmt.Sprintf("%s should have got the offset %d, not %d", d.By.Name, want, d.Offset), d.ID)
		}
		next[d.By.Client] = d.Offset + 1
	}
}

// checkAppends requires that a message precedes the later ones of its writer, and all that were
// written after its confirm.
func (c *checker) checkAppends(at map[int64]string) {
	var earliest *Publish              // of the messages at higher offsets, the one confirmed first
	next := map[*Connection]*Publish{} // at the next higher offset
	for _, offset := range slices.Backward(sorted(at)) {
		p := c.first(at[offset])
		if p.Outcome != Confirmed || !c.direct(p) {
			continue
		}
		o := next[p.By]
		overtakes := o != nil && o.Serial < p.Serial
		if c.copied(p.ID, Never) {
			c.counts.count("order", !overtakes && (earliest == nil || earliest.To >= p.From), true)
			continue
		}
		if overtakes {
			c.report("order", "a message precedes an earlier one of its writer", p.ID, o.ID)
		} else if earliest != nil {
			c.judge("order", earliest.To >= p.From, false, "a message precedes one that was confirmed before it was written", p.ID, earliest.ID)
		}
		if next[p.By] = p; earliest == nil || p.To < earliest.To {
			earliest = p
		}
	}
}

// checkReread requires that a stream still has all that was read from it, up to its max-age.
func (c *checker) checkReread() {
	if c.Type != Stream {
		return
	}
	first, kept := c.firstKept(), ByID(c.Reread)
	read := Never
	if len(c.Reread) > 0 {
		read = c.Reread[len(c.Reread)-1].From
	}
	for _, id := range sorted(c.got) {
		trimmed := c.got[id][0].Offset < first
		due := noCause
		if trimmed && c.MaxAge > 0 {
			due = c.elapsed(Span{c.first(id).From, read}, c.MaxAge)
		}
		if due != goodCause {
			c.judge("lost", kept[id] != nil, due == onlyExcuse || (trimmed && c.MaxSize), "a message has left its stream", id)
		}
	}
}
