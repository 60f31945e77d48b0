package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// checker judges the history of one lane.
type checker struct {
	*history
	*lane
	sent      map[string][]*publish // without those that were rolled back
	got, dead map[string][]*delivery
	found     []violation
}

func byID(list []*delivery) map[string][]*delivery {
	m := map[string][]*delivery{}
	for _, d := range list {
		m[d.id] = append(m[d.id], d)
	}
	return m
}

func newChecker(h *history, l *lane) *checker {
	c := &checker{history: h, lane: l, sent: map[string][]*publish{}, got: byID(l.deliveries), dead: byID(l.letters)}
	for _, p := range l.publishes {
		if p.outcome != rolledBack && p.key != strayKey {
			c.sent[p.id] = append(c.sent[p.id], p)
		}
	}
	return c
}

// check returns the contracts that a lane's history breaks.
func check(h *history, l *lane) []violation {
	c := newChecker(h, l)
	if c.checkOrigins(); len(c.found) > 0 { // the other rules look up the publish of each delivery
		return c.found
	}
	c.checkLosses()
	c.checkLetters()
	c.checkBackup()
	c.checkInterruptions()
	c.checkOrder()
	c.checkRepeats()
	if l.has(stream) {
		c.checkOffsets()
		c.checkReread()
	}
	if l.has(queues...) {
		c.checkHolders()
		c.checkMarks()
	}
	return c.found
}

// maxViolations bounds a report: one bug can break a rule for each message.
const maxViolations = 4

// report adds a violation, with all that is known of the given messages.
func (c *checker) report(rule, what string, ids ...string) {
	if len(c.found) == maxViolations {
		return
	}
	lines := []string{"lane " + c.vhost + ": " + what}
	for _, id := range slices.Compact(ids) {
		lines = slices.Concat(lines, texts(c.sent[id]), texts(c.got[id]), texts(c.dead[id]))
	}
	c.found = append(c.found, violation{rule, strings.Join(lines, "\n  ")})
}

// first returns the first attempt to publish a message.
func (c *checker) first(id string) *publish { return c.sent[id][0] }

// confirm returns the first attempt that was confirmed, or nil.
func (c *checker) confirm(id string) *publish {
	if i := slices.IndexFunc(c.sent[id], func(p *publish) bool { return p.outcome == confirmed }); i >= 0 {
		return c.sent[id][i]
	}
	return nil
}

// clockError is how coarse the broker's clocks are.
const clockError = 20 * time.Millisecond

// lasted reports whether a broker's clock can have measured d in s.
func (c *checker) lasted(s span, d time.Duration) bool {
	return s.to-s.from >= d-clockError || c.during(span{0, s.to}, clockJump)
}

func (c *checker) checkOrigins() {
	for _, d := range slices.Concat(c.deliveries, c.letters, c.restored, c.reread) {
		if c.sent[d.id] == nil {
			c.report("foreign", "nobody has published "+d.String())
		} else if p := c.first(d.id); !c.lasted(span{p.from, d.from}, p.delay) {
			c.report("early", "a delayed message came before its time", d.id)
		}
	}
}

func (c *checker) settledAs(id string, o outcome) bool {
	return slices.ContainsFunc(c.got[id], func(d *delivery) bool { return d.outcome == o })
}

// checkLosses accounts for every confirmed message.
func (c *checker) checkLosses() {
	skipped := c.skippedOffsets()
	for _, id := range sorted(c.sent) {
		switch p := c.confirm(id); {
		case p == nil, c.settledAs(id, acked), c.dead[id] != nil:
		case !c.has(queues...) && c.got[id] != nil:
		case c.has(mqttClean) && !c.subscribedThroughout(p):
		case c.has(retention) && skipped > 0:
			skipped--
		case p.delay > 0 && c.has(rejectPublish) && !c.has(links...): // refused when it was due
		case p.ttl > 0 && c.has(links...): // the queue of a link has no dead letters
		case !c.has(deadLetters) && slices.ContainsFunc(reasons, func(r string) bool { return c.mayDrop(id, r, never) }):
		default:
			c.report("lost", "a confirmed message is gone", id)
		}
	}
}

var reasons = []string{"rejected", "expired", "maxlen", "delivery_limit"}

// mayDrop reports whether the lane's configuration lets the queue drop a message by that time.
func (c *checker) mayDrop(id, reason string, by time.Duration) bool {
	p := c.first(id)
	switch reason {
	case "rejected":
		return c.settledAs(id, rejected)
	case "expired":
		return (p.ttl > 0 || c.has(queueTTL)) && c.lasted(span{p.from, by}, lifetime)
	case "maxlen":
		return c.has(dropHead) && (c.queued(span{p.from, by}) > lengthLimit || c.disturbed(span{0, by}))
	case "delivery_limit":
		return c.has(deliveryLimit) && c.failures(id, span{p.from, by}) > failureLimit
	}
	return false
}

// queued returns how many messages can have been in the queue during s.
func (c *checker) queued(s span) (count int) {
	for id, attempts := range c.sent {
		got := c.got[id]
		if gone := len(got) > 0 && got[len(got)-1].outcome == acked && got[len(got)-1].to < s.from && c.dead[id] == nil; !gone && attempts[0].from <= s.to {
			count++
		}
	}
	return count
}

// failures returns how many deliveries of a message can have failed. One may have been on its way
// to each consumer that ended.
func (c *checker) failures(id string, s span) int {
	count := len(c.got[id])
	for _, conn := range c.connections {
		if conn.prefetch > 0 && s.from <= conn.to+heardTime && conn.to < min(s.to, c.lastPublish()) {
			count++
		}
	}
	return count
}

func (c *checker) lastPublish() time.Duration { return c.publishes[len(c.publishes)-1].from }

// linkPause is the longest that a link waits between two attempts.
const linkPause = 30 * time.Second

// subscribedThroughout reports whether a clean session is owed a message.
func (c *checker) subscribedThroughout(p *publish) bool {
	s := span{c.first(p.id).from - bindingTime, p.to + p.delay + heardTime}
	since := s
	if c.has(links...) {
		since.from, s.to = s.from-linkPause, never
		since.to = never
	}
	return !c.disturbed(since) && slices.ContainsFunc(c.connections, func(conn *connection) bool {
		return conn.client == mqttClean && conn.from <= s.from && (conn.to >= s.to || conn.err == nil)
	})
}

func (c *checker) checkLetters() {
	for _, d := range c.letters {
		if !c.mayDrop(d.id, d.reason, d.from) {
			c.report("dropped", "a message became a dead letter without cause", d.id)
		}
	}
}

// direct reports whether a confirm means that the message is in the lane's queue.
func (c *checker) direct(p *publish) bool {
	return p.by.client == publishStream || !c.has(links...) && p.delay == 0 && p.by.client != publishQoS2
}

// checkBackup requires that a backup holds what was in the queue from its start to its end.
func (c *checker) checkBackup() {
	restored := byID(c.restored)
	for _, id := range sorted(c.sent) {
		p, got := c.confirm(id), c.got[id]
		if p == nil || p.to >= c.saved.from || !c.direct(p) || p.ttl > 0 || c.has(mqttClean, retention) || restored[id] != nil {
			continue
		}
		settled := slices.ContainsFunc(got, func(d *delivery) bool { return d.to <= c.saved.to })
		if c.has(stream) || !settled && c.dead[id] == nil && len(got) > 0 && got[len(got)-1].from > c.saved.to {
			c.report("backup", fmt.Sprintf("the backup of %v lacks a message", c.saved), id)
		}
	}
}

// homeWait is how long a declare must wait for the crashed node of its queue.
const homeWait = 50 * time.Second

// checkInterruptions requires a fault or a full queue for each refusal and each broken connection.
func (c *checker) checkInterruptions() {
	for _, p := range c.publishes {
		if p.outcome == refused && !c.has(rejectPublish) && !c.disturbed(p.span) {
			c.report("interrupted", "a message was refused without cause", p.id)
		}
	}
	for _, conn := range c.connections {
		switch {
		case conn.err == nil, c.has(rejectPublish) && publishers.has(conn.client):
		case !c.disturbed(span{max(conn.from, conn.to-linkPause), conn.to}):
			c.report("interrupted", "a connection ended without cause\n  "+conn.String())
		case errors.Is(conn.err, errDeclare) && strings.Contains(conn.err.Error(), "NOT_FOUND") && conn.to-conn.from < homeWait && !c.during(conn.span, restart):
			c.report("interrupted", "a declare did not wait for the queue's node\n  "+conn.String())
		}
	}
}
