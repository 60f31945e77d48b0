package simulation

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"
)

// A span is a period of a run, in fake time since its start.
type span struct{ from, to time.Duration }

// never ends a span that is still open.
const never = time.Duration(math.MaxInt64 / 2)

func (s span) overlaps(o span) bool { return s.from <= o.to && o.from <= s.to }

func (s span) String() string {
	if s.to == never {
		return fmt.Sprintf("%8.4f      ...", s.from.Seconds())
	}
	return fmt.Sprintf("%8.4f %8.4f", s.from.Seconds(), s.to.Seconds())
}

// A connection is one socket of a client.
type connection struct {
	span
	name     string
	client   part
	node     string
	prefetch int   // of a consumer
	err      error // nil if the client has ended it
}

func (c *connection) String() string {
	return fmt.Sprintf("%v %s@%s connected, prefetch %d: %v", c.span, c.name, c.node, c.prefetch, c.err)
}

// An outcome is the answer to a publish, or what a consumer did with a delivery.
type outcome string

const (
	open       outcome = ""
	confirmed  outcome = "confirmed"
	refused    outcome = "refused" // the message may arrive all the same
	rolledBack outcome = "rolled back"

	acked    outcome = "acked"
	requeued outcome = "requeued"
	rejected outcome = "rejected"
)

// A publish is one attempt to send a message. It spans the wait for the answer.
type publish struct {
	span
	message
	by      *connection
	serial  int // ascends for each publisher
	outcome outcome
}

func (p *publish) String() string {
	return fmt.Sprintf("%v %s@%s sent %v: %s", p.span, p.by.name, p.by.node, p.message, p.outcome)
}

// A delivery spans the time for which a consumer held a message.
type delivery struct {
	span
	id      string
	by      *connection
	marked  bool   // as redelivered
	relayed bool   // a link has marked it as a possible repeat
	offset  int64  // in a stream
	reason  string // of a dead letter
	outcome outcome
}

func (d *delivery) String() string {
	return fmt.Sprintf("%v %s@%s got {%s marked=%t relayed=%t offset=%d %s}: %s", d.span, d.by.name, d.by.node, d.id, d.marked, d.relayed,
		d.offset, d.reason, d.outcome)
}

// An incident is an event as it took place.
type incident struct {
	span
	part   part
	detail string
	err    error // of an operation
}

func (i *incident) String() string {
	return fmt.Sprintf("%v ** %s %s: %v", i.span, i.part, i.detail, i.err)
}

// A violation is a contract that the cluster has not kept.
type violation struct{ Rule, Detail string }

// history is the record of a run. Its lock guards all that it refers to.
type history struct {
	start time.Time

	sync.Mutex
	lanes      []*lane
	incidents  []*incident
	saved      span // of the last backup
	violations []violation
}

func (h *history) now() time.Duration { return time.Since(h.start) }

// begin returns an open span.
func (h *history) begin() span { return span{h.now(), never} }

func (h *history) locked(f func()) {
	h.Lock()
	defer h.Unlock()
	f()
}

func (h *history) violate(rule, format string, args ...any) {
	h.locked(func() { h.violations = append(h.violations, violation{rule, fmt.Sprintf(format, args...)}) })
}

// aftermath is how long clients may notice an event after its end. Nodes return from a relay to the
// direct link after 9 s, which breaks their connections again.
func aftermath(p part) time.Duration {
	if p == cutLink || p == isolate {
		return 15 * time.Second
	}
	return 6 * time.Second
}

// during reports whether an event of the given kinds, or its aftermath, overlaps s.
func (h *history) during(s span, kinds ...part) bool {
	return slices.ContainsFunc(h.incidents, func(i *incident) bool {
		return parts(kinds).has(i.part) && s.overlaps(span{i.from, i.to + aftermath(i.part)})
	})
}

// disturbed reports whether a node or a connection between nodes may have been lost during s.
func (h *history) disturbed(s span) bool {
	return h.during(s, losses...)
}

// String lists all records by their start.
func (h *history) String() string {
	lines := texts(h.incidents)
	for _, l := range h.lanes {
		lines = slices.Concat(lines, texts(l.connections), texts(l.publishes), texts(l.deliveries), texts(l.letters), texts(l.restored), texts(l.reread))
	}
	slices.SortStableFunc(lines, func(a, b string) int { return cmp.Compare(a[:8], b[:8]) })
	return strings.Join(lines, "\n") + "\n"
}

func texts[T fmt.Stringer](records []T) (lines []string) {
	for _, r := range records {
		lines = append(lines, r.String())
	}
	return lines
}
