package contract

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"
)

// A Span is a period of a run, as the time since its start.
type Span struct{ From, To time.Duration }

// Never ends a span that is still open.
const Never = time.Duration(math.MaxInt64 / 2)

// Overlaps reports whether s and o have an instant in common.
func (s Span) Overlaps(o Span) bool { return s.From <= o.To && o.From <= s.To }

func (s Span) String() string {
	if s.To == Never {
		return fmt.Sprintf("%8.4f      ...", s.From.Seconds())
	}
	return fmt.Sprintf("%8.4f %8.4f", s.From.Seconds(), s.To.Seconds())
}

// A Violation is a promise that the cluster has not kept.
type Violation struct{ Rule, Detail string }

func (v Violation) String() string { return v.Rule + ": " + v.Detail }

// History is the record of a run. Its lock guards all that it refers to. The methods that add to it
// take the lock; the caller holds it for those that only read.
type History struct {
	Start time.Time
	// RealTime says that clients and nodes compete for processors. Nothing then bounds how long a
	// delivery takes, so the obligations of features.go do not apply.
	RealTime bool

	sync.Mutex
	Queues     []*Queue
	Incidents  []*Incident
	Backup     Span       // of the last backup
	Promotion  *Promotion // nil unless one was forced
	Violations []Violation
	Tally      Tally
	checked    bool
}

// Now returns the time since the start. It needs no lock.
func (h *History) Now() time.Duration { return time.Since(h.Start) }

// Begin returns an open span. It needs no lock.
func (h *History) Begin() Span { return Span{h.Now(), Never} }

// Locked calls f with the lock held.
func (h *History) Locked(f func()) {
	h.Lock()
	defer h.Unlock()
	f()
}

// Record adds an incident that lasts while f runs, and returns the error of f.
func (h *History) Record(i Incident, f func() error) error {
	i.Span = h.Begin()
	h.Locked(func() { h.Incidents = append(h.Incidents, &i) })
	err := f()
	h.Locked(func() { i.To, i.Err = h.Now(), err })
	return err
}

// Violate adds a violation that a driver has found by itself.
func (h *History) Violate(rule, format string, args ...any) {
	h.Locked(func() { h.Violations = append(h.Violations, Violation{rule, fmt.Sprintf(format, args...)}) })
}

// Judge counts a case of a rule that a driver checks by itself. A case that is not excused must be ok.
func (h *History) Judge(rule string, ok, excused bool, format string, args ...any) {
	h.Locked(func() { h.Tally.count(rule, ok, excused) })
	if !ok && !excused {
		h.Violate(rule, format, args...)
	}
}

// String lists all records by their start.
func (h *History) String() string {
	lines := texts(h.Incidents)
	for _, q := range h.Queues {
		lines = slices.Concat(lines, texts(q.Connections), texts(q.Publishes), texts(q.Deliveries), texts(q.Letters), texts(q.Restored), texts(q.Reread))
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
