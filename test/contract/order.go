package contract

import (
	"cmp"
	"slices"
	"time"
)

// A flow is a sequence of messages that the queue must keep in order.
type flow struct {
	from     *Connection
	group    string
	priority uint8
	delay    time.Duration
}

func (c *checker) flowOf(p *Publish) flow {
	f := flow{from: p.By, priority: p.Priority, delay: p.Delay}
	if c.Groups {
		f.group = p.Key
	}
	return f
}

// reordered reports whether the way to the queue may have put a delivered message behind later ones.
func (c *checker) reordered(d *Delivery) bool {
	switch p := c.first(d.ID); {
	case p.Outcome != Confirmed, d.Relayed:
	case c.Linked && (c.Overflow == RejectPublish || c.troubled(Span{p.From, d.From})): // others overtake what was refused
	case c.Linked && p.TTL > 0 && len(c.sent[d.ID]) > 1: // the first copy may have expired upstream
	case c.repeated(d.ID) && c.copied(d.ID, Never):
	case c.Type == MQTTClean && p.Delay > 0 && c.HandBacks(Span{p.From, d.From}) > 0: // the first copy may have met no session
	default:
		return false
	}
	return true
}

// checkOrder requires that a consumer gets the messages of a flow in their order, apart from marked
// ones. A message group keeps its order across consumers and redeliveries.
func (c *checker) checkOrder() {
	if c.Type == MQTTShared {
		return
	}
	type way struct {
		flow
		to *Connection
	}
	highest := map[way]*Delivery{}
	for _, d := range c.Deliveries {
		p := c.first(d.ID)
		w, excused := way{c.flowOf(p), d.By}, c.reordered(d)
		switch {
		case c.Groups:
			w.to = nil
		case d.Marked, c.Type == Stream && d != c.got[d.ID][0]:
			continue
		}
		o := cmp.Or(highest[w], d)
		ok := c.first(o.ID).Serial <= p.Serial
		if ok && !excused {
			highest[w] = d
		}
		excused = excused || c.Groups && c.repeated(d.ID) && c.doubts(overtaken, d.By.Node).cover(Span{o.From, d.From})
		c.judge("order", ok, excused, "a message has overtaken another", o.ID, d.ID)
	}
}

// checkSingle requires that each consumer has one run of the messages of a flow. A consumer whose
// node has lost the queue may come back behind another.
func (c *checker) checkSingle() {
	flows := map[flow][]*Delivery{}
	for _, d := range c.Deliveries {
		if f := c.flowOf(c.first(d.ID)); !d.Marked && !c.reordered(d) {
			flows[f] = append(flows[f], d)
		}
	}
	for _, list := range flows {
		slices.SortStableFunc(list, func(a, b *Delivery) int { return cmp.Compare(c.first(a.ID).Serial, c.first(b.ID).Serial) })
		last := map[*Connection]*Delivery{}
		for i, d := range list {
			if o := last[d.By]; o != nil {
				between := Span{o.From, d.From}
				excused := c.failedOver(between) || c.doubts(lostSettlement, d.By.Node).touch(between) || c.doubts(unfitNode, d.By.Node).touch(between)
				c.judge("single", list[i-1] == o, excused, "two consumers were active in turn", o.ID, list[i-1].ID, d.ID)
			}
			last[d.By] = d
		}
	}
}

// checkGroups requires that a message group has one delivery at a time.
func (c *checker) checkGroups() {
	if !c.Groups {
		return
	}
	held := map[string][]*Delivery{}
	for _, d := range c.Deliveries {
		key := c.first(d.ID).Key
		held[key] = slices.DeleteFunc(held[key], func(o *Delivery) bool { return o.To <= d.From })
		ok := true
		for _, o := range held[key] {
			// What the queue has taken back comes again, unless it may drop that.
			if !(c.takenBack(o, d.From) && (c.repeated(o.ID) || c.mayNotReturn(o.ID))) && !(c.repeated(d.ID) && c.stale(d, o)) {
				c.report("shared", "a group had two deliveries at a time", o.ID, d.ID)
				ok = false
			}
		}
		c.counts.count("shared", len(held[key]) == 0, ok && len(held[key]) > 0)
		held[key] = append(held[key], d)
	}
}
