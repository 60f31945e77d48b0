package contract

import (
	"errors"
	"strings"
	"time"
)

const (
	// homeWait is how long a declare must wait for the crashed node of its queue.
	homeWait = 50 * time.Second
	// publishTimeout is the setting quorum.publish_timeout.
	publishTimeout = 30 * time.Second
)

// checkInterruptions requires a cause for each nack and each broken connection. A client of a
// replicated queue notices no fault of another node while the queue has a majority.
func (c *checker) checkInterruptions() {
	full := c.Overflow == RejectPublish
	gaveUp := map[*Connection]bool{} // the nack for a timeout extends to the messages that follow
	for _, p := range c.Publishes {
		if p.Outcome == Open {
			continue
		}
		gaveUp[p.By] = gaveUp[p.By] || c.lasted(p.Span, publishTimeout) && c.doubts(noLeader, "").touch(p.Span) && !c.mustOutlast(p.By, p.Span)
		excused := full || gaveUp[p.By] || c.mayInterrupt(p.By, p.Span) && !c.mustOutlast(p.By, p.Span)
		c.judge("interrupted", p.Outcome != Refused, excused, "a message was refused without cause", p.ID)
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
			strings.Contains(text, "partial tx completion") && c.troubled(last) // others may have got what it held
		excused = excused && !(errors.Is(conn.Err, ErrCancelled) && c.mustOutlast(conn, last))
		c.judge("interrupted", false, excused, "a connection ended without cause\n  "+conn.String())
		if errors.Is(conn.Err, ErrDeclare) && strings.Contains(text, "NOT_FOUND") && excused {
			c.judge("interrupted", conn.To-conn.From >= homeWait, c.During(conn.Span, Stop|Wipe) || c.Deleted(c.Name, conn.Span),
				"a declare did not wait for the queue's node\n  "+conn.String())
		}
	}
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
