package contract

import (
	"errors"
	"slices"
	"strings"
	"time"
)

const (
	// homeWait is how long a declare must wait for the crashed node of its queue.
	homeWait = 50 * time.Second
	// publishTimeout is the setting quorum.publish_timeout.
	publishTimeout = 30 * time.Second
	// loginWait is how long a node whose metadata may be behind holds a login before it refuses it.
	loginWait = 5 * time.Second
)

// checkInterruptions requires a cause for each nack and each broken connection. A client of a
// replicated queue notices no fault of another node while the queue has a majority.
func (c *checker) checkInterruptions() {
	full := c.Overflow == RejectPublish
	limited := c
	if c.Beside != nil {
		limited = newChecker(c.History, c.Beside)
	}
	served := map[*Connection]*Publish{} // the last one that was confirmed
	gaveUp := map[*Connection]bool{}     // the nack for a timeout extends to the messages that follow
	for _, p := range c.Publishes {
		if p.Outcome == Open {
			continue
		}
		gaveUp[p.By] = gaveUp[p.By] || c.lasted(p.Span, publishTimeout) && c.doubts(noLeader, "").touch(p.Span) && !c.mustOutlast(p.By, p.Span)
		recovered := c.recovered(served[p.By], p)
		excused := gaveUp[p.By] || c.waitedForDeleted(p) || (c.mayInterrupt(p.By, p.Span) && !c.mustOutlast(p.By, p.Span) && !recovered)
		ok := p.Outcome != Refused || (full && limited.overfull(p.Span))
		c.judge("interrupted", ok, excused, "a message was refused without cause", p.ID)
		if p.Outcome == Confirmed && !p.Stray {
			served[p.By] = p
		}
	}
	for _, conn := range c.Connections {
		if conn.Err == nil {
			continue
		}
		// A client may notice the end of its connection only when it uses it next.
		last, text := Span{max(conn.From, conn.To-linkPause), conn.To}, conn.Err.Error()
		leaderless := strings.Contains(text, "has no leader at the moment") || strings.Contains(text, "stream is not available") ||
			conn.Prefetch == 0 && c.lasted(last, publishTimeout)
		excused := full && conn.Prefetch == 0 || c.mayInterrupt(conn, last) || c.Deleted(c.Name, last) ||
			leaderless && c.doubts(noLeader, "").touch(Span{conn.To, conn.To}) ||
			errors.Is(conn.Err, ErrLogin) && c.lasted(conn.Span, loginWait) && c.doubts(heldClient, conn.Node).touch(Span{conn.To, conn.To}) ||
			strings.Contains(text, "partial tx completion") && c.troubled(last) // others may have got what it held
		excused = excused && !(errors.Is(conn.Err, ErrCancelled) && c.mustOutlast(conn, last))
		c.judge("interrupted", false, excused, "a connection ended without cause\n  "+conn.String())
		if errors.Is(conn.Err, ErrDeclare) && strings.Contains(text, "NOT_FOUND") && excused {
			c.judge("interrupted", conn.To-conn.From >= homeWait, c.During(conn.Span, Stop|Wipe) || c.Deleted(c.Name, conn.Span),
				"a declare did not wait for the queue's node\n  "+conn.String())
		}
	}
}

// waitedForDeleted reports whether p may have waited for one of its queues, which was moving, until that
// was deleted. "A waiting publish is nacked if its queue is deleted."
func (c *checker) waitedForDeleted(p *Publish) bool {
	return slices.ContainsFunc(c.Incidents, func(i *Incident) bool {
		deleted := func(q *Queue) bool { return q.Name == i.Queue && (q == c.Queue || q.Beside == c.Queue) }
		return i.Effect&Absent != 0 && i.Overlaps(p.Span) && slices.ContainsFunc(c.Queues, deleted) && c.meetsMove(i)
	})
}

// recovered reports whether an earlier confirm on its connection shows that the faults so far are
// not in the way of p. Each had passed by then, or had ended a node that the publisher does not need.
func (c *checker) recovered(earlier, p *Publish) bool {
	if earlier == nil || c.RealTime || c.Entry || len(c.sent[earlier.ID]) > 1 || c.During(Span{earlier.From, p.To}, Absent) {
		return false
	}
	return !slices.ContainsFunc(c.Incidents, func(i *Incident) bool {
		passed := i.To+lateTime < earlier.From
		elsewhere := i.Effect&Crash != 0 && i.Effect&Switch == 0 && i.From+travelTime < earlier.From
		return i.Effect&Losses != 0 && i.From <= p.To && !passed && !elsewhere
	})
}

// mayInterrupt reports whether a fault may have reached a client during s.
func (c *checker) mayInterrupt(conn *Connection, s Span) bool {
	node := conn.Node
	if conn.Prefetch == 0 && (c.Linked || c.Entry || c.FannedOut) || conn.Aside || conn.Protocol == MQTT { // it depends on other queues too
		node = ""
	}
	// On a busy machine, nodes can take each other for lost without a fault.
	return c.RealTime && !c.replicated(s.To) || c.doubts(sentAway, node).touch(s) ||
		!c.replicated(s.To) && c.doubts(noLeader, "").touch(s) && c.troubled(s)
}
