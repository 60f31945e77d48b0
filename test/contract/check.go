package contract

import (
	"cmp"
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
	automatic []*Connection // consumers that do not acknowledge
	own       []*Incident   // those of the queue, and of all queues
	answers   map[question]windows
	jumps     windows // in which the cluster's time may have been set

	// When the first incident of a kind began, or Never.
	converted, moved, reconfigured time.Duration

	found  []Violation
	broken map[string]int // by rule
	counts Tally
}

// ByID groups deliveries by their message.
func ByID(list []*Delivery) map[string][]*Delivery {
	m := map[string][]*Delivery{}
	for _, d := range list {
		m[d.ID] = append(m[d.ID], d)
	}
	return m
}

func newChecker(h *History, q *Queue) *checker {
	c := &checker{History: h, Queue: q, sent: map[string][]*Publish{}, got: ByID(q.Deliveries), dead: ByID(q.Letters),
		answers: map[question]windows{}, broken: map[string]int{}}
	for _, p := range q.Publishes {
		if p.Outcome != RolledBack && !p.Stray {
			c.sent[p.ID] = append(c.sent[p.ID], p)
		}
	}
	for _, i := range h.Incidents {
		if i.Queue == "" || i.Queue == q.Name {
			c.own = append(c.own, i)
		}
	}
	for _, conn := range q.Connections {
		if conn.AutoAck {
			c.automatic = append(c.automatic, conn)
		}
	}
	c.converted, c.reconfigured, c.jumps = c.firstIncident(Convert), c.firstIncident(Reconfigure), c.jumpWindows()
	if q.Home != "" {
		c.moved = c.firstIncident(Move | Convert | Drain | Wipe | Absent)
	}
	return c
}

// Check judges a run whose consumers have had the time to get all messages. It adds the violations
// and the counts to the history.
func (h *History) Check() {
	h.checkQueues(func(c *checker) {
		c.checkArrivals()
		if h.Promotion != nil {
			c.checkAcrossPromotion()
			return
		}
		c.checkReadBack()
		c.checkInterruptions()
		c.checkDeliveries()
	})
}

// CheckAborted applies the rules that hold at any moment, unless Check has run.
func (h *History) CheckAborted() {
	if h.Promotion == nil {
		h.checkQueues((*checker).checkDeliveries)
	}
}

func (h *History) checkQueues(rules func(*checker)) {
	h.Lock()
	defer h.Unlock()
	if h.checked {
		return
	}
	h.checked = true
	for _, q := range h.Queues {
		c := newChecker(h, q)
		if c.checkOrigins(); len(c.found) == 0 { // the other rules look up the publish of each delivery
			rules(c)
		}
		c.conclude()
	}
}

func (c *checker) conclude() {
	c.Violations = append(c.Violations, c.found...)
	c.Tally.Add(c.counts)
}

func (c *checker) checkArrivals() {
	if c.Promotion != nil {
		c.checkRescued()
		return
	}
	c.checkLosses()
	c.checkLeases()
}

func (c *checker) checkReadBack() {
	c.checkBackup()
	c.checkReread()
}

func (c *checker) checkDeliveries() {
	c.checkLetters()
	c.checkOrder()
	c.checkRepeats()
	if c.SingleActive {
		c.checkSingle()
	}
	if !c.RealTime {
		c.checkFeatures()
	}
	if c.Type == Stream {
		c.checkStream()
	}
	if c.settles() {
		c.checkReturns()
		c.checkGroups()
		c.checkMarks()
	}
}

// Missing reports whether the consumers of q have yet to get a message.
func (h *History) Missing(q *Queue) bool { return h.breaks(q, (*checker).checkArrivals) }

// Unread reports whether Queue.Restored or Queue.Reread still lacks a message.
func (h *History) Unread(q *Queue) bool { return h.breaks(q, (*checker).checkReadBack) }

func (h *History) breaks(q *Queue, rules func(*checker)) bool {
	c := newChecker(h, q)
	rules(c)
	return len(c.found) > 0
}

// judge counts a case of a rule, and reports it unless it is ok or excused.
func (c *checker) judge(rule string, ok, excused bool, what string, ids ...string) {
	c.counts.count(rule, ok, excused)
	if !ok && !excused {
		c.report(rule, what, ids...)
	}
}

// maxViolations bounds the reports of a rule for a queue: one bug can break it for each message.
const maxViolations = 4

// report adds a violation, with all that is known of the given messages.
func (c *checker) report(rule, what string, ids ...string) {
	if c.broken[rule]++; c.broken[rule] > maxViolations {
		return
	}
	lines := []string{"queue " + c.Name + ": " + what}
	for _, id := range slices.Compact(ids) {
		lines = slices.Concat(lines, texts(c.sent[id]), texts(c.got[id]), texts(c.dead[id]))
	}
	c.found = append(c.found, Violation{rule, strings.Join(lines, "\n  ")})
}

// checkOrigins requires a publish for each delivery.
func (c *checker) checkOrigins() {
	for _, d := range slices.Concat(c.Deliveries, c.Letters, c.Restored, c.Reread) {
		published := c.sent[d.ID] != nil
		c.counts.count("foreign", published, false)
		if !published {
			c.report("foreign", "nobody has published "+d.String())
		}
	}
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

// direct reports whether a confirm means that the message is in the queue.
func (c *checker) direct(p *Publish) bool {
	return p.By.Protocol == StreamProtocol || !c.Linked && p.Delay == 0 && p.QoS != 2
}

// settles reports whether consumers can requeue and reject.
func (c *checker) settles() bool { return c.Type == Classic || c.Type == Quorum }

// repeated reports whether a message came more than once, as it does if the queue takes it back.
func (c *checker) repeated(id string) bool { return len(c.got[id])+len(c.dead[id]) > 1 }

func sorted[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
