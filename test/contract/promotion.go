package contract

import (
	"fmt"
	"slices"
	"time"
)

// A Promotion is the forced promotion of a standby. The methods of a nil one report false.
type Promotion struct {
	Span           // from the first request until the former primary has stopped serving
	Nodes []string // of the successor
	// Complete is the instant that the successor has stated, or 0.
	Complete time.Duration
	// Gapless is set if the successor had not finished the upgrade that lets streams skip offsets.
	Gapless bool
}

// Succeeds reports whether a client of that node saw the successor's data at that time.
func (p *Promotion) Succeeds(node string, at time.Duration) bool {
	return p != nil && (at > p.To || at >= p.From && slices.Contains(p.Nodes, node))
}

// MayLack reports whether the successor may lack what a node has confirmed at that time.
func (p *Promotion) MayLack(node string, at time.Duration) bool {
	return p != nil && at >= p.Complete && !p.Succeeds(node, at)
}

// spares reports whether conn is a client of the successor, and i the promotion itself or a fault of the
// former primary.
func (p *Promotion) spares(conn *Connection, i *Incident) bool {
	if p == nil || conn.From < p.From || i.From > p.To || !slices.Contains(p.Nodes, conn.Node) {
		return false
	}
	return i.Effect&Switch != 0 || (i.Effect&Drain == 0 && !slices.ContainsFunc(p.Nodes, i.strikes))
}

// Inherits reports whether the successor's consumers have got all that the promotion promises.
func (h *History) Inherits(q *Queue) bool { return !h.breaks(q, (*checker).checkPromoted) }

// CheckPromoted judges the promotion before any rescue. It takes the lock.
func (h *History) CheckPromoted() {
	h.Lock()
	defer h.Unlock()
	for _, q := range h.Queues {
		c := newChecker(h, q)
		c.checkPromoted()
		c.conclude()
	}
}

func (c *checker) bySuccessor(d *Delivery) bool { return c.Promotion.Succeeds(d.By.Node, d.By.From) }

// checkPromoted counts only the messages that the successor must deliver.
func (c *checker) checkPromoted() {
	settled := func(d *Delivery) bool {
		if d.By.AutoAck { // the queue has let go of it before
			return d.From <= c.Promotion.Complete+travelTime
		} else if d.By.Protocol == MQTT { // with QoS 2 it may acknowledge on a later connection
			return d.From <= c.Promotion.Complete
		}
		return c.Type != Stream && d.Outcome == Acked && d.To <= c.Promotion.Complete
	}
	what := fmt.Sprint("the successor lacks a message, but is complete until ", c.Promotion.Complete)
	for _, id := range sorted(c.sent) {
		p, seen := c.confirm(id), slices.Concat(c.got[id], c.dead[id])
		switch {
		case p == nil, p.To >= c.Promotion.Complete, c.Type == MQTTClean, slices.ContainsFunc(seen, settled):
		case c.droppedBy(id, c.Promotion.Complete) && c.givenUp(id) == goodCause:
		case p.Transient && !c.replicated(Never): // a standby has what a restart keeps
		case c.MaxAge > 0 && p.From+c.MaxAge <= c.Promotion.Complete:
		default:
			// It may be the former primary that has given it up.
			excused := c.trims() || c.givenUp(id) != noCause || c.mayEndOnItsWay(p) || c.mayVanish(p)
			c.judge("promoted", slices.ContainsFunc(seen, c.bySuccessor), excused, what, id)
		}
	}
}

// checkRescued accounts for every confirmed message. A stream without retention must have it on the
// successor.
func (c *checker) checkRescued() {
	unread, counted := c.unreadAtSuccessor()
	for _, id := range sorted(c.sent) {
		p := c.confirm(id)
		if p == nil || c.unsubscribed(p) {
			continue
		}
		rule := "lost"
		arrived, excused := c.account(p)
		// Neither a clean session nor a short retention leaves anything for a rescue.
		if c.Promotion.MayLack(p.By.Node, p.To) && c.Type != MQTTClean && !c.trims() {
			rule = "rescued"
		}
		if c.Type == Stream && !c.trims() {
			arrived = slices.ContainsFunc(c.got[id], c.bySuccessor)
		}
		switch {
		case excused, !c.trims(), c.readPast(p):
		case !counted, c.Promotion.MayLack(p.By.Node, p.To):
			excused = true
		case !arrived && unread > 0: // as in checkLosses
			excused = true
			unread--
		}
		c.judge(rule, arrived, excused, "a confirmed message is gone", id)
	}
}

// promotionGap is how many offsets a stream skips in a promotion, once or several times.
const promotionGap = 4_000_000_000

// unreadAtSuccessor is trimmedUnread for the successor's log. Only an offset behind the gap tells how
// long that log is, so counted is false without one.
func (c *checker) unreadAtSuccessor() (unread int, counted bool) {
	var inherited, last int64 // the former primary's offsets from inherited on may not be in that log
	for _, d := range c.Deliveries {
		last = max(last, d.Offset)
		if d.Offset < promotionGap && (d.From < c.Promotion.Complete || c.bySuccessor(d)) {
			inherited = max(inherited, d.Offset+1)
		}
	}
	read := map[int64]bool{}
	for _, d := range c.Deliveries {
		if d.Offset < inherited || d.Offset >= promotionGap {
			read[d.Offset] = true
		}
	}
	return int(last%promotionGap) + 1 - len(read), last >= promotionGap
}

// checkAcrossPromotion applies the rules that hold although messages come twice and in another order.
func (c *checker) checkAcrossPromotion() {
	c.checkProperties()
	c.checkDelays()
	if c.Type == Stream {
		c.checkOffsetsAcrossPromotion()
	}
	for _, d := range c.Deliveries {
		if p := c.first(d.ID); c.settles() && c.bySuccessor(d) && !c.bySuccessor(c.got[d.ID][0]) {
			c.judge("repeat", d.Marked, !c.direct(p) || len(c.sent[d.ID]) > 1, "the successor has repeated a message without a mark", d.ID)
		}
	}
}

// checkOffsetsAcrossPromotion requires that the successor gives no offset again, so that a reader can
// resume at its own. Without a gap, it may reuse those of the messages that it lacks.
func (c *checker) checkOffsetsAcrossPromotion() {
	type place struct {
		offset int64
		former bool // in the log of the former primary alone
	}
	at := map[place]string{}
	for _, d := range c.Deliveries {
		p := place{d.Offset, c.Promotion.Gapless && !c.bySuccessor(d) && d.From >= c.Promotion.Complete}
		id, known := at[p]
		c.judge("changed", !known || id == d.ID, false, "an offset had two messages", id, d.ID)
		at[p] = d.ID
	}
}
