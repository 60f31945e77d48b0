package contract

import (
	"slices"
	"time"
)

// An Exit says when the engines of a queue have knowingly let go of a message. It is never an excuse by
// itself. It narrows one: a purge then covers what it has removed, and not all that was published before.
type Exit struct {
	Consumed []time.Duration // it was acknowledged, or sent to a client that does not acknowledge
	Dropped  []time.Duration
}

// givenUp reports whether the queue was seen to let go of a message for a cause that applied to it. That
// accounts for the message as a dead letter does.
func (c *checker) givenUp(id string) bool {
	e := c.Exits[id]
	if len(e.Dropped) > 0 && c.mayBeRemoved(id) {
		return true
	}
	times := e.Dropped
	if !c.settles() { // the node of an MQTT client acknowledges what expires there
		times = slices.Concat(times, e.Consumed)
	}
	return len(times) > 0 && c.DeadLetters == "" && slices.ContainsFunc(reasons, func(reason string) bool {
		if reason == "expired" {
			return c.mayDrop(id, reason, slices.Max(times)+travelTime)
		}
		return c.mayDrop(id, reason, Never)
	})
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
		// A delay, a drain or a switchover costs a delivery only with its connection.
		way.To += lateTime
		return (conn.Err != nil && conn.To <= way.To) || slices.ContainsFunc(c.Incidents, func(i *Incident) bool {
			return i.Effect&Losses&^Drain != 0 && way.Overlaps(Span{i.From, i.To + relayTime})
		})
	})
}

// mayHaveGoneUnseen reports whether a message can have missed its queue, or have gone with it while it
// had no engine.
func (c *checker) mayHaveGoneUnseen(p *Publish) bool {
	for _, i := range c.own {
		switch {
		case i.Effect&Absent == 0:
		case c.Copies[p.ID] == 0:
			return true
		case i.To < p.From:
		case c.troubled(i.Span):
			held := c.got[p.ID] != nil && !c.consumed(p.ID)
			return held || !c.framed(p)
		case c.direct(p) && p.To < i.From && c.Promotion == nil: // later deletions are those of other queues
			return false
		}
	}
	return false
}
