package queue

import (
	"fmt"
	"slices"
)

// A feed reports the messages that have left. Lost ones must not pass for those, so a source refuses a
// copy that has any. The copy can follow again once it omits them from its inventory.

// ErrHoles is ErrDiverged for a source that has lost nothing, but has messages that the copy lacks
// before its end.
var ErrHoles = fmt.Errorf("%w: it lacks earlier messages", ErrDiverged)

// Damage is ErrDiverged for a copy with messages that its source could not read.
type Damage struct{ Offsets []Range }

func (*Damage) Error() string { return "the copy has messages that are damaged at its source" }

func (*Damage) Unwrap() error { return ErrDiverged }

// lose notes damaged messages, and ends the feed. The runner calls it.
func (s *StandbySource) lose(r Range) {
	s.damaged = Union(append(s.damaged, r))
	s.feed.stir()
	s.feed = nil
}

// mayHaveLost reports whether h has messages that recovery should have found, in the subqueue that ends
// at end. The runner calls it.
func (s *StandbySource) mayHaveLost(h *CopyInventory, end uint64, older bool) bool {
	l := s.q.backlog.of(end)
	has := func(first, end uint64) bool {
		return slices.ContainsFunc(h.Present, func(r Range) bool { return r.Last >= first && r.First < end })
	}
	if end&serialMask < farSerials && l.begin&serialMask >= farSerials { // an earlier engine has found nothing
		return has(l.all().First, end)
	}
	return (older || s.q.mark.missing) && has(l.found, l.begin)
}

// explainHoles returns the error for a copy that lacks earlier messages. Either the copy has lost those,
// or they have returned because the source's log went back. So ErrHoles needs a recovery that has reached
// the end of what the copy had then. The runner calls it.
func (s *StandbySource) explainHoles(h *CopyInventory) error {
	for _, end := range h.Ends {
		if s.mayHaveLost(h, end, true) {
			return ErrDiverged
		}
	}
	return ErrHoles
}

// Common returns the present messages among offsets, with their Probes. Two queues that agree on the
// result have the same messages there. Errors include ErrUnavailable.
func (s *StandbySource) Common(offsets []Range) (CopyInventory, error) {
	h, err := CopyInventory{Probes: map[uint64]uint64{}}, ErrUnavailable
	s.q.callIfAlive(func() {
		err = nil
		for _, l := range s.q.backlog.subqueues {
			var present []Range
			l.eachPresent(l.all(), 0, func(r SavedRun) { present = appendRange(present, Range{r.First, r.Last}) })
			if common := intersect(present, offsets); len(common) > 0 {
				h.Present = append(h.Present, common...)
				h.Probes[common[len(common)-1].Last] = 0
			}
		}
	})
	for offset := range h.Probes {
		if err == nil {
			h.Probes[offset], err = fingerprintAt(s.q, offset)
		}
	}
	return h, err
}

func intersect(a, b []Range) []Range { return subtract(a, subtract(a, b)) }

// Omit takes offsets out of Present.
func (h *CopyInventory) Omit(offsets []Range) { h.Present = subtract(h.Present, offsets) }

// Count returns the number of present messages.
func (h *CopyInventory) Count() (n uint64) {
	for _, r := range h.Present {
		n += r.Last - r.First + 1
	}
	return n
}
