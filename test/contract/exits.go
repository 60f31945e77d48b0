package contract

import (
	"slices"
	"time"
)

// An Exit says when the engines of a queue have knowingly let go of a message. It is never an excuse by
// itself. It narrows one: a purge then covers what it has removed, and not all that was published before.
type Exit struct {
	Entered  []time.Duration // a publish has brought it, which may not have been stored
	Consumed []time.Duration // it was acknowledged, or sent to a client that does not acknowledge
	Dropped  []time.Duration
}

// life returns the time in which a fault can have taken a message. It ends when the queue is seen to
// drop the only copy, unless that goes on as a dead letter.
func (c *checker) life(id string) Span {
	s, dropped := Span{c.first(id).From, Never}, c.Exits[id].Dropped
	onlyCopy := c.Copies[id] == 1 && c.Promotion == nil
	if len(dropped) > 0 && onlyCopy && c.DeadLetters == "" {
		s.To = slices.Max(dropped)
	}
	return s
}

// droppedBy reports whether the queue is known to have given a message up by that time.
func (c *checker) droppedBy(id string, by time.Duration) bool {
	dropped := c.Exits[id].Dropped
	return len(dropped) > 0 && dropped[0] <= by
}

// mayHaveMissed reports whether a consumer that does not acknowledge can have had a message on its way
// when its connection or a link broke.
func (c *checker) mayHaveMissed(conn *Connection, id string) bool {
	return c.Exits == nil || slices.ContainsFunc(c.Exits[id].Consumed, func(sent time.Duration) bool {
		way := Span{sent, sent + 2*travelTime}
		if sent < conn.From {
			return false
		}
		if sent > conn.To+2*travelTime { // the queue may not have heard of its end
			return c.slow(conn, sent) && c.slow(conn, conn.To)
		}
		if !c.slow(conn, sent) && !c.doubts(staleDelivery, "").touch(way) {
			return conn.Err != nil && conn.To <= way.To
		}
		if c.flowed(conn, id, sent) {
			return false
		}
		// A delay, a drain or a switchover costs a delivery only with its connection.
		way.To += lateTime
		return (conn.Err != nil && conn.To <= way.To) || slices.ContainsFunc(c.Incidents, func(i *Incident) bool {
			return i.Effect&Losses&^Drain != 0 && way.Overlaps(Span{i.From, i.To + relayTime}) && !c.Promotion.spares(conn, i)
		})
	})
}

// flowed reports whether the way to a consumer was open when a message left for it: another one that
// left no earlier has arrived in time, and nothing has broken around then.
func (c *checker) flowed(conn *Connection, id string, sent time.Duration) bool {
	next := slices.IndexFunc(c.Deliveries, func(d *Delivery) bool {
		if d.By != conn || d.ID == id || d.From < sent || d.From > sent+travelTime {
			return false
		}
		left := c.Exits[d.ID].Consumed
		return len(left) > 0 && sent <= left[0] && left[0] <= d.From
	})
	if next < 0 {
		return false
	}
	way := Span{sent - travelTime, c.Deliveries[next].From + travelTime}
	if (conn.Err != nil && conn.To <= way.To) || tookOver(c.Takeovers, way) {
		return false
	}
	return !slices.ContainsFunc(c.Incidents, func(i *Incident) bool {
		breaks := Span{i.From, i.To + relayTime}
		if i.Effect&Losses == Stall { // a node first waits for its disk
			breaks.From += 2 * travelTime
		}
		return i.Effect&Losses&^Drain != 0 && way.Overlaps(breaks) && !c.Promotion.spares(conn, i)
	})
}

// entered reports whether a message was seen to reach the queue at a time when that could store it.
func (c *checker) entered(id string) bool {
	return slices.ContainsFunc(c.Exits[id].Entered, func(at time.Duration) bool {
		return !c.During(Span{at, at + lateTime}, Losses|Alarm|Slow|Move|Convert)
	})
}

// seenToEnd reports whether the only engine of the queue has told what the deletion i took, which came
// after p had entered.
func (c *checker) seenToEnd(i *Incident, p *Publish) bool {
	if !c.direct(p) || len(c.sent[p.ID]) > 1 || p.To >= i.From || c.During(Span{p.From, i.To}, splits|Stall|Crash) {
		return false
	}
	for id, e := range c.Exits {
		if id != p.ID && slices.ContainsFunc(e.Dropped, func(at time.Duration) bool { return i.Overlaps(Span{at, at}) }) {
			return true
		}
	}
	return false
}

// meetsMove reports whether the queue of i was moved or converted during i. It then has no engine for a
// moment.
func (h *History) meetsMove(i *Incident) bool {
	return slices.ContainsFunc(h.Incidents, func(m *Incident) bool {
		return m.Effect&(Move|Convert) != 0 && (m.Queue == "" || m.Queue == i.Queue) && m.Overlaps(i.Span)
	})
}

// mayHaveGoneUnseen reports whether a message can have missed its queue, or have gone with it while it
// had no engine.
func (c *checker) mayHaveGoneUnseen(p *Publish) bool {
	routed := p.From
	if p.QoS == 2 { // the first attempt may have fixed its queues
		routed = c.first(p.ID).From
	}
	for _, i := range c.own {
		switch {
		case i.Effect&Absent == 0:
		case c.Copies[p.ID] == 0:
			return true
		case i.To < routed:
		case (c.troubled(i.Span) || c.meetsMove(i)) && !c.seenToEnd(i, p):
			held := c.got[p.ID] != nil && !c.consumed(p.ID)
			return held || !c.framed(p)
		case c.direct(p) && p.To < i.From && c.Promotion == nil: // later deletions are those of other queues
			return false
		}
	}
	return false
}
