package contract

import (
	"fmt"
	"slices"
	"time"
)

// copied reports whether the queue may hold a second copy of a message by that time.
func (c *checker) copied(id string, by time.Duration) bool {
	p := c.first(id)
	if c.Deduplicates || p.By.Protocol == StreamProtocol || c.Copies[id] == 1 {
		return false
	}
	if c.renumbered(p, by) || c.EntryDeduplicates && len(c.sent[id]) > 1 && c.troubled(Span{p.From, by}) {
		return true
	}
	// A link or a delaying exchange repeats a message if it misses the confirm, or its source the ack.
	onTheWay := Span{p.From, by}
	if got := c.got[id]; len(got) > 0 {
		// One whose target holds it back may take any time to acknowledge what has arrived.
		arrived := Span{p.From, min(by, c.storedBy(got[0].From)+lateTime)}
		// "A delayed message that is in flight to several queues [...] may reach some of them twice." It is
		// for as long as one of them is out of reach.
		awaitsOther := p.Delay > 0 && c.FannedOut && c.troubled(arrived)
		if awaitsOther && tookOver(c.DelayTakeovers, onTheWay) { // balancing needs no fault
			return true
		}
		if c.capacity() == 0 && c.MaxRate == 0 && c.MaxStored == 0 && !c.During(arrived, Alarm) && !awaitsOther {
			onTheWay = arrived
		}
	}
	return (c.Linked || p.Delay > 0) && c.doubts(staleDelivery, "").touch(onTheWay) ||
		c.Linked && c.doubts(noMajority, "").touch(onTheWay) || c.Federated && c.During(onTheWay, Move|Convert)
}

// renumbered reports whether a queue may have taken a message with QoS 2 for a new one by that time.
func (c *checker) renumbered(p *Publish, by time.Duration) bool {
	way := p.By.Node
	if c.Linked {
		way = ""
	}
	s := Span{p.From, by}
	// "If the node stops while such writes are refused, the source sends the messages again, without redelivered."
	unstored := func(i *Incident) bool { return i.Overlaps(s) && !c.replicated(i.To) && c.stopsWhileFull(i) }
	return p.QoS == 2 && (c.doubts(lostNumbers, way).touch(s) || slices.ContainsFunc(c.Incidents, unstored))
}

// stopsWhileFull reports whether i is a full disk whose node ends before it has made up for the writes.
func (h *History) stopsWhileFull(i *Incident) bool {
	return i.Effect == Alarm|Stall && h.During(Span{i.From, i.To + noticeTime}, Crash|Stop, i.Nodes...)
}

// seesCopies reports whether a consumer can tell by Delivery.Relayed which copy it has.
// Only links mark their repeats.
func (c *checker) seesCopies(conn *Connection, id string) bool {
	return conn.SeesLinks && c.first(id).Delay == 0 && len(c.sent[id]) == 1 && !c.renumbered(c.first(id), Never)
}

// checkRepeats allows each message one delivery without a mark, which is its first.
func (c *checker) checkRepeats() {
	for _, id := range sorted(c.got) {
		var unmarked *Delivery
		for _, d := range c.got[id] {
			if d.Marked || d.Relayed {
				continue
			}
			excused, o := !c.seesCopies(d.By, id) && c.copied(id, d.From), unmarked
			switch {
			case o == nil:
				o, unmarked = c.got[id][0], d
				late := c.doubts(overtaken, d.By.Node).cover(Span{o.From, d.From})
				c.judge("repeat", o == d || o.Relayed, excused || o != d && late, "a message came without a mark when a consumer had had it", id)
				continue
			case c.Type == Stream && d.Offset == o.Offset:
				continue
			case c.Type == MQTTClean: // for another session it is new
				excused = excused || d.By != o.By && c.troubled(Span{o.From, d.From})
			case c.Type == MQTTShared: // and so it is for another member
				excused = excused || o.By.To <= d.From || c.troubled(Span{o.From, d.From})
			}
			excused = excused || c.mayGetCopy(d.By, false, o) && c.copied(id, d.From) // the copy can overtake the original
			c.judge("repeat", false, excused, "a message came twice without a mark", id)
		}
	}
}

// QuorumAcks is the row of a Tally for the acknowledgements that consumers of quorum queues have sent
// within their lease. It counts one as excused if its message could have returned unnoticed.
const QuorumAcks = "again (quorum acks)"

// checkReturns requires that a message is with one consumer at a time, and stays away once it is
// acknowledged or rejected.
func (c *checker) checkReturns() {
	for _, id := range sorted(c.got) {
		exhausted := c.checkCopies(id)
		for i, o := range c.got[id] {
			later := c.got[id][i+1:]
			if len(later) > 0 && o.To > later[0].From && (!c.RealTime || o.To > later[0].From+c.clockError()) {
				c.judge("shared", false, c.mayFollow(later[0], o), "two consumers held a message", id)
			} else if !o.By.AutoAck {
				c.counts.count("shared", true, c.mayReturn(o, o.To) || (!exhausted && c.copied(id, o.To)))
			}
			if o.Outcome != Acked && o.Outcome != Rejected {
				continue
			}
			if slices.ContainsFunc(later, func(d *Delivery) bool { return o.To <= d.From && !c.mayFollow(d, o) }) {
				c.report("again", "a message came again after it was "+string(o.Outcome), id)
			}
			excused := c.mayReturn(o, Never) || !exhausted && c.copied(id, Never) && slices.ContainsFunc(c.Connections, func(conn *Connection) bool {
				return conn.Prefetch > 0 && conn.To > o.From && c.mayGetCopy(conn, o.Relayed, o)
			})
			stayed := !slices.ContainsFunc(later, func(d *Delivery) bool { return o.To <= d.From })
			c.counts.count("again", stayed, excused)
			if o.Outcome == Acked && c.replicated(o.To) && !o.By.AutoAck && !c.outlived(o, Never) {
				c.counts.count(QuorumAcks, stayed, excused)
			}
			for _, d := range c.dead[id] {
				// The letter may come first, from a queue that then forgets its removal.
				both := Span{min(c.got[id][0].From, d.From), max(o.From, d.From)}
				if o.Outcome == Acked {
					excused := c.mayReturn(o, d.From) || c.copied(id, both.To) || c.troubled(both)
					c.judge("again", false, excused, "a message became a dead letter although it was acknowledged", id)
				}
			}
		}
	}
}

// checkCopies requires that a message stays away once each of its copies is settled for good. It
// reports whether they are, so that no return of one can have passed for another copy.
func (c *checker) checkCopies(id string) (exhausted bool) {
	if c.Copies[id] < 2 {
		return false
	}
	final := 0
	for _, o := range c.got[id] {
		if (o.Outcome == Acked || o.Outcome == Rejected) && !c.mayReturn(o, Never) && !c.stale(o, o) {
			final++
		}
	}
	if final > c.Copies[id] {
		c.report("again", fmt.Sprintf("%d copies of a message were settled %d times", c.Copies[id], final), id)
	}
	return final >= c.Copies[id]
}

// mayFollow reports whether a message may come as d although a consumer has or had it as o.
func (c *checker) mayFollow(d, o *Delivery) bool {
	return c.mayReturn(o, d.From) || c.stale(d, o) || c.mayGetCopy(d.By, d.Relayed, o) && c.copied(d.ID, d.From)
}

// mayGetCopy reports whether a delivery with that mark may be of another copy than o.
func (c *checker) mayGetCopy(conn *Connection, relayed bool, o *Delivery) bool {
	return relayed || o.Relayed || !c.seesCopies(conn, o.ID) || !c.seesCopies(o.By, o.ID)
}

// mayReturn reports whether the queue may have a delivered message again by that time. A committed
// settlement is final, whatever happens to nodes and links.
func (c *checker) mayReturn(o *Delivery, by time.Duration) bool {
	p := c.first(o.ID)
	mayHaveBeenClassic := !c.replicated(by) || !c.direct(p) || c.Entry // or a queue on its way
	if mayHaveBeenClassic && c.HandBacks(Span{p.From, by}) > 0 {
		return true
	}
	if slices.ContainsFunc(c.own, func(i *Incident) bool { return p.From <= i.To && c.undeleted(i, by) }) {
		return true
	}
	if o.Committed > 0 && o.Committed < by {
		return c.outlived(o, by) || c.doubts(lostDisk, o.By.Node).touch(Span{o.From, by})
	}
	return c.takenBack(o, by)
}

// undeleted reports whether i is a deletion whose messages a switchover may have returned by that time.
// For a standby, the primary has lost whole queues if "a queue without a leader was deleted".
func (c *checker) undeleted(i *Incident, by time.Duration) bool {
	return i.Effect&Delete != 0 && i.From <= by && c.troubled(i.Span) && c.During(Span{i.From, by}, Switch)
}

// HandBacks returns how often a switchover may have returned the standby's copy of a message that was
// sent at the start of s. A rejoin gives the messages of a classic queue new offsets and times, so the
// standby has no proof that the primary still has them. Neither has it after a restart with writes
// that a full disk has refused during a switchover, because only then does the standby get those.
func (h *History) HandBacks(s Span) (n int) {
	for _, i := range h.Incidents {
		wentBack := h.stopsWhileFull(i) && h.During(i.Span, Switch)
		if (wentBack || i.Effect&Refill != 0) && i.Overlaps(s) && h.During(Span{i.From, s.To}, Switch) {
			n++
		}
	}
	return n
}

// markSlack is how many messages a new leader may mark although no consumer held them.
const markSlack = 128

// checkMarks bounds the messages that a quorum queue marks as redelivered when they first arrive.
// The other queues mark more. In real time, so does a leader for the rate of its deliveries.
func (c *checker) checkMarks() {
	if !c.replicated(Never) || c.Groups || c.RealTime || len(c.automatic) > 0 {
		return
	}
	allowed, byFaults, marked := 0, 0, 0
	for _, conn := range c.Connections {
		allowed += conn.Prefetch
	}
	for _, i := range c.Incidents {
		if i.Effect&Losses != 0 {
			byFaults += markSlack
		}
	}
	for _, got := range c.got {
		if got[0].Marked {
			marked++
		}
	}
	excused := min(max(0, marked-allowed), byFaults)
	c.counts.add("marked", Count{Cases: len(c.got), Excused: excused, Needed: excused})
	if most := allowed + byFaults; marked > most {
		c.report("marked", fmt.Sprintf("%d messages were marked at their first delivery, and at most %d can have been on their way", marked, most))
	}
}
