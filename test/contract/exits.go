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

// mayHaveDropped reports whether the queue can have given a message up on purpose.
func (c *checker) mayHaveDropped(id string) bool {
	e := c.Exits[id]
	// The node of an MQTT client acknowledges what expires there.
	return c.Exits == nil || len(e.Dropped) > 0 || (!c.settles() && len(e.Consumed) > 0)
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
		broke := conn.Err != nil && conn.To <= way.To
		return broke || c.slow(conn, sent) || c.doubts(staleDelivery, "").touch(way)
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
