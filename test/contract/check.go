package contract

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// checker judges the history of one queue.
type checker struct {
	*History
	*Queue
	sent      map[string][]*Publish // without those that were rolled back
	got, dead map[string][]*Delivery
	found     []Violation
}

// ByID groups deliveries by their message.
func ByID(list []*Delivery) map[string][]*Delivery {
	m := map[string][]*Delivery{}
	for _, d := range list {
		m[d.ID] = append(m[d.ID], d)
	}
	return m
}

func newChecker(h *History, l *Queue) *checker {
	c := &checker{History: h, Queue: l, sent: map[string][]*Publish{}, got: ByID(l.Deliveries), dead: ByID(l.Letters)}
	for _, p := range l.Publishes {
		if p.Outcome != RolledBack && !p.Stray {
			c.sent[p.ID] = append(c.sent[p.ID], p)
		}
	}
	return c
}

// check returns the contracts that a queue's history breaks.
func check(h *History, l *Queue) []Violation {
	c := newChecker(h, l)
	if c.checkOrigins(); len(c.found) > 0 { // the other rules look up the publish of each delivery
		return c.found
	}
	c.checkLosses()
	c.checkLetters()
	c.checkBackup()
	c.checkInterruptions()
	c.checkPause()
	c.checkOrder()
	c.checkRepeats()
	if c.Type == Stream {
		c.checkOffsets()
		c.checkReread()
	}
	if c.settles() {
		c.checkHolders()
		c.checkMarks()
	}
	return c.found
}

// Check adds the violations of all queues to the history.
func (h *History) Check() {
	h.Lock()
	defer h.Unlock()
	for _, q := range h.Queues {
		h.Violations = append(h.Violations, check(h, q)...)
	}
}

// Missing reports whether a confirmed message of q is not accounted for yet.
func (h *History) Missing(q *Queue) bool {
	c := newChecker(h, q)
	c.checkLosses()
	return len(c.found) > 0
}

// Unread reports whether Queue.Restored or Queue.Reread still lacks a message.
func (h *History) Unread(q *Queue) bool {
	c := newChecker(h, q)
	c.checkBackup()
	c.checkReread()
	return len(c.found) > 0
}

// settles reports whether consumers can requeue and reject.
func (c *checker) settles() bool { return c.Type == Classic || c.Type == Quorum }

func sorted[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// BindingTime is how long a subscription may take to reach the upstream of a federated exchange.
const BindingTime = time.Second

// checkPause requires that nothing which is published during a pause arrives before its end.
func (c *checker) checkPause() {
	for _, d := range c.Deliveries {
		if c.first(d.ID).From > c.Paused.From && d.From < c.Paused.To {
			c.report("paused", "a paused queue has delivered a message", d.ID)
		}
	}
}

// maxViolations bounds a report: one bug can break a rule for each message.
const maxViolations = 4

// report adds a violation, with all that is known of the given messages.
func (c *checker) report(rule, what string, ids ...string) {
	if len(c.found) == maxViolations {
		return
	}
	lines := []string{"queue " + c.Name + ": " + what}
	for _, id := range slices.Compact(ids) {
		lines = slices.Concat(lines, texts(c.sent[id]), texts(c.got[id]), texts(c.dead[id]))
	}
	c.found = append(c.found, Violation{rule, strings.Join(lines, "\n  ")})
}

// first returns the first attempt to publish a message.
func (c *checker) first(id string) *Publish { return c.sent[id][0] }

// confirm returns the first attempt that was confirmed, or nil.
func (c *checker) confirm(id string) *Publish {
	if i := slices.IndexFunc(c.sent[id], func(p *Publish) bool { return p.Outcome == Confirmed }); i >= 0 {
		return c.sent[id][i]
	}
	return nil
}

// clockError is how coarse the broker's clocks are.
const clockError = 20 * time.Millisecond

// lasted reports whether a broker's clock can have measured d in s.
func (c *checker) lasted(s Span, d time.Duration) bool {
	return s.To-s.From >= d-clockError || c.During(Span{0, s.To}, ClockJump)
}

func (c *checker) checkOrigins() {
	for _, d := range slices.Concat(c.Deliveries, c.Letters, c.Restored, c.Reread) {
		if c.sent[d.ID] == nil {
			c.report("foreign", "nobody has published "+d.String())
		} else if p := c.first(d.ID); !c.lasted(Span{p.From, d.From}, p.Delay) {
			c.report("early", "a delayed message came before its time", d.ID)
		}
	}
}

func (c *checker) settledAs(id string, o Outcome) bool {
	return slices.ContainsFunc(c.got[id], func(d *Delivery) bool { return d.Outcome == o })
}

// checkLosses accounts for every confirmed message.
func (c *checker) checkLosses() {
	skipped := c.skippedOffsets()
	for _, id := range sorted(c.sent) {
		switch p := c.confirm(id); {
		case p == nil, c.settledAs(id, Acked), c.dead[id] != nil:
		case !c.settles() && c.got[id] != nil:
		case c.Type == MQTTClean && !c.subscribedThroughout(p):
		case c.MaxAge > 0 && skipped > 0:
			skipped--
		case p.Delay > 0 && c.Overflow == RejectPublish && !c.Linked: // refused when it was due
		case p.TTL > 0 && c.Linked: // the queue of a link has no dead letters
		case !c.DeadLetters && slices.ContainsFunc(reasons, func(r string) bool { return c.mayDrop(id, r, Never) }):
		default:
			c.report("lost", "a confirmed message is gone", id)
		}
	}
}

var reasons = []string{"rejected", "expired", "maxlen", "delivery_limit"}

// mayDrop reports whether the queue's configuration lets the queue drop a message by that time.
func (c *checker) mayDrop(id, reason string, by time.Duration) bool {
	p := c.first(id)
	switch reason {
	case "rejected":
		return c.settledAs(id, Rejected)
	case "expired":
		return (p.TTL > 0 || c.TTL > 0) && c.lasted(Span{p.From, by}, min(cmp.Or(p.TTL, Never), cmp.Or(c.TTL, Never)))
	case "maxlen":
		return c.Overflow == DropHead && (c.queued(Span{p.From, by}) > c.MaxLength || c.Disturbed(Span{0, by}))
	case "delivery_limit":
		return c.DeliveryLimit > 0 && c.failures(id, Span{p.From, by}) > c.DeliveryLimit
	}
	return false
}

// queued returns how many messages can have been in the queue during s.
func (c *checker) queued(s Span) (count int) {
	for id, attempts := range c.sent {
		got := c.got[id]
		if gone := len(got) > 0 && got[len(got)-1].Outcome == Acked && got[len(got)-1].To < s.From && c.dead[id] == nil; !gone && attempts[0].From <= s.To {
			count++
		}
	}
	return count
}

// failures returns how many deliveries of a message can have failed. One may have been on its way
// to each consumer that ended.
func (c *checker) failures(id string, s Span) int {
	count := len(c.got[id])
	for _, conn := range c.Connections {
		if conn.Prefetch > 0 && s.From <= conn.To+heardTime && conn.To < min(s.To, c.lastPublish()) {
			count++
		}
	}
	return count
}

func (c *checker) lastPublish() time.Duration { return c.Publishes[len(c.Publishes)-1].From }

// linkPause is the longest that a link waits between two attempts.
const linkPause = 30 * time.Second

// subscribedThroughout reports whether a clean session is owed a message.
func (c *checker) subscribedThroughout(p *Publish) bool {
	s := Span{c.first(p.ID).From - BindingTime, p.To + p.Delay + heardTime}
	since := s
	if c.Linked {
		since.From, s.To = s.From-linkPause, Never
		since.To = Never
	}
	return !c.Disturbed(since) && slices.ContainsFunc(c.Connections, func(conn *Connection) bool {
		return conn.Prefetch > 0 && conn.From <= s.From && (conn.To >= s.To || conn.Err == nil)
	})
}

func (c *checker) checkLetters() {
	for _, d := range c.Letters {
		if !c.mayDrop(d.ID, d.Reason, d.From) {
			c.report("dropped", "a message became a dead letter without cause", d.ID)
		}
	}
}

// direct reports whether a confirm means that the message is in the queue.
func (c *checker) direct(p *Publish) bool {
	return p.By.Protocol == StreamProtocol || !c.Linked && p.Delay == 0 && p.QoS != 2
}

// checkBackup requires that a backup holds what was in the queue from its start to its end.
func (c *checker) checkBackup() {
	restored := ByID(c.Restored)
	for _, id := range sorted(c.sent) {
		p, got := c.confirm(id), c.got[id]
		if p == nil || p.To >= c.Backup.From || !c.direct(p) || p.TTL > 0 || c.Type == MQTTClean || c.MaxAge > 0 || restored[id] != nil {
			continue
		}
		settled := slices.ContainsFunc(got, func(d *Delivery) bool { return d.To <= c.Backup.To })
		if c.Type == Stream || !settled && c.dead[id] == nil && len(got) > 0 && got[len(got)-1].From > c.Backup.To {
			c.report("backup", fmt.Sprintf("the backup of %v lacks a message", c.Backup), id)
		}
	}
}

// homeWait is how long a declare must wait for the crashed node of its queue.
const homeWait = 50 * time.Second

// checkInterruptions requires a fault or a full queue for each refusal and each broken connection.
func (c *checker) checkInterruptions() {
	for _, p := range c.Publishes {
		if p.Outcome == Refused && c.Overflow != RejectPublish && !c.Disturbed(p.Span) {
			c.report("interrupted", "a message was refused without cause", p.ID)
		}
	}
	for _, conn := range c.Connections {
		switch {
		case conn.Err == nil, c.Overflow == RejectPublish && conn.Prefetch == 0:
		case !c.Disturbed(Span{max(conn.From, conn.To-linkPause), conn.To}):
			c.report("interrupted", "a connection ended without cause\n  "+conn.String())
		case errors.Is(conn.Err, ErrDeclare) && strings.Contains(conn.Err.Error(), "NOT_FOUND") && conn.To-conn.From < homeWait && !c.During(conn.Span, Stop):
			c.report("interrupted", "a declare did not wait for the queue's node\n  "+conn.String())
		}
	}
}
