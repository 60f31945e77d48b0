package contract

import (
	"fmt"
	"slices"
	"time"
)

func settledAs(list []*Delivery, o Outcome) bool {
	return slices.ContainsFunc(list, func(d *Delivery) bool { return d.Outcome == o })
}

func (c *checker) consumed(id string) bool {
	return settledAs(c.got[id], Acked) || settledAs(c.dead[id], Acked) || !c.settles() && c.got[id] != nil
}

// checkLosses accounts for every confirmed message.
func (c *checker) checkLosses() {
	trimmed, reread := c.trimmedUnread(), ByID(c.Reread)
	for _, id := range sorted(c.sent) {
		p := c.confirm(id)
		if p == nil || c.unsubscribed(p) {
			continue
		}
		arrived, excused := c.account(p)
		arrived = arrived || reread[id] != nil
		if !arrived && !excused && trimmed > 0 && !c.readPast(p) {
			excused, trimmed = true, trimmed-1
		}
		c.judge("lost", arrived, excused, "a confirmed message is gone", id)
	}
}

// account reports whether a confirmed message was consumed or dropped with cause, and whether its
// absence has an excuse.
func (c *checker) account(p *Publish) (ok, excused bool) {
	why := goodCause
	if !c.consumed(p.ID) {
		why = c.givenUp(p.ID)
	}
	return why == goodCause, why == onlyExcuse || c.mayVanish(p)
}

// mayVanish reports whether a message may leave without a trace.
func (c *checker) mayVanish(p *Publish) bool {
	life, way := c.life(p.ID), p.By.Node
	if c.Linked || p.Delay > 0 || (c.DeadLetters == Classic && c.droppable(p.ID)) {
		way = ""
	}
	switch {
	case c.Type == MQTTClean && !c.subscribedThroughout(p) && !c.framed(p):
	case c.mayEndOnItsWay(p) && !c.entered(p.ID):
	case c.Exits == nil && c.DeadLetters == "" && c.droppable(p.ID):
	case p.Transient && c.doubts(lostMemory, way).touch(life):
	case c.doubts(lostDisk, way).touch(life):
	case c.mayBeRemoved(p.ID) && (c.Exits == nil || c.mayHaveGoneUnseen(p)):
	case c.lostInFlight(p.ID, life):
	default:
		return false
	}
	return true
}

// mayEndOnItsWay reports whether a confirmed message need not reach the queue.
func (c *checker) mayEndOnItsWay(p *Publish) bool {
	if c.Linked {
		return p.TTL > 0 // the queue of a link has no dead letters
	}
	return p.Delay > 0 && c.Overflow == RejectPublish // refused when it was due
}

// mayNotReturn reports whether a message may be gone after the queue has taken it back. A crash can
// lose one that was delivered but not confirmed.
func (c *checker) mayNotReturn(id string) bool {
	p := c.confirm(id)
	return p == nil || c.givenUp(id) != noCause || c.mayVanish(p)
}

// lostInFlight reports whether a delivery that needs no acknowledgement may have been lost during s.
func (c *checker) lostInFlight(id string, s Span) bool {
	return slices.ContainsFunc(c.automatic, func(conn *Connection) bool {
		open := Span{max(conn.From, s.From), conn.To}
		kept := c.keepsInFlight(open) && !c.troubled(Span{conn.To, conn.To})
		broke := conn.Err != nil || (c.doubts(staleDelivery, "").touch(open) && !kept)
		return conn.To+lateTime >= s.From && broke && c.mayHaveMissed(conn, id)
	})
}

const (
	// linkPause is the longest that a link waits between two attempts.
	linkPause = 30 * time.Second
	// BindingTime is how long a subscription may take to reach the upstream of a federated exchange.
	BindingTime = time.Second
)

// subscribedThroughout reports whether a clean session is owed a message.
func (c *checker) subscribedThroughout(p *Publish) bool {
	s := Span{c.first(p.ID).From - BindingTime, p.To + p.Delay + lateTime}
	since := s
	if c.Linked {
		since.From, since.To, s.To = s.From-linkPause, Never, Never
	}
	return !c.troubled(since) && slices.ContainsFunc(c.Connections, func(conn *Connection) bool {
		return conn.Prefetch > 0 && conn.From <= s.From && (conn.To >= s.To || conn.Err == nil)
	})
}

// unsubscribed reports whether a message was for a clean session while there was none.
func (c *checker) unsubscribed(p *Publish) bool {
	return c.Type == MQTTClean && !slices.ContainsFunc(c.Connections, func(conn *Connection) bool {
		return conn.Prefetch > 0 && conn.From <= p.From && p.To <= conn.To
	})
}

// framed reports whether one consumer has got an earlier and a later message of the connection that
// has sent p, with no fault in between. So the way was open, whatever happened before and after.
func (c *checker) framed(p *Publish) bool {
	var before *Delivery
	for _, d := range c.Deliveries {
		sent := c.sent[d.ID]
		switch {
		case c.RealTime, len(sent) != 1, sent[0].By != p.By, sent[0].Delay != p.Delay, d.ID == p.ID:
		case c.TwoPriorities && sent[0].Priority != p.Priority:
		case sent[0].Serial < p.Serial:
			before = d
		default:
			return before != nil && before.By == d.By && len(c.sent[p.ID]) == 1 &&
				!c.doubts(staleDelivery, "").touch(Span{c.first(before.ID).From, d.From})
		}
	}
	return false
}

// checkBackup requires that a backup holds what was in the queue from its start to its end.
func (c *checker) checkBackup() {
	if c.Type == MQTTClean || c.trims() || c.NotRestored {
		return
	}
	restored := ByID(c.Restored)
	for _, id := range sorted(c.sent) {
		p, got := c.confirm(id), c.got[id]
		if p == nil || p.To >= c.Backup.From || !c.direct(p) || p.TTL > 0 {
			continue
		}
		settled := slices.ContainsFunc(got, func(d *Delivery) bool { return d.To <= c.Backup.To })
		if c.Type == Stream || !settled && c.dead[id] == nil && len(got) > 0 && got[len(got)-1].From > c.Backup.To {
			c.judge("backup", restored[id] != nil, false, fmt.Sprintf("the backup of %v lacks a message", c.Backup), id)
		}
	}
}
