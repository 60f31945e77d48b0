package stream

import (
	"errors"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/invariant"
)

// The functions here panic if the state is inconsistent. They are called where it changes, if
// invariant.Checking is set, and do not allocate.

// checkedPerCall is the average number of readers or extents that a check visits. It visits more of
// them only now and then, so that tests do not take quadratic time.
const checkedPerCall = 16

// checkInvariants checks the engine. mu is held.
func (s *Stream) checkInvariants() {
	b := &s.bounds
	s.assert(b.First <= b.LastBlock && b.LastBlock <= b.Next && b.Bytes >= 0, "First <= LastBlock <= Next")
	s.assert(s.first.Load() == b.First, "first repeats bounds.First")
	s.assert(s.readable <= s.next, "only submitted offsets are readable")
	s.assert(s.open == nil || s.open.op.Desc.Base+s.open.offsets == s.next, "the open block ends at next")
	s.assert(len(s.parked) == 0 || s.settings.Frozen && s.ended == nil, "only a frozen stream parks publications")
	s.assert(len(s.unsaved) == 0 || s.saveTimer != nil || s.ended != nil, "an unsaved offset waits for the timer")
	if s.uncheckedCalls--; s.uncheckedCalls >= 0 {
		return
	}
	s.uncheckedCalls = len(s.readers) / checkedPerCall
	consumers, grouped := 0, 0
	for _, r := range s.readers {
		if !r.opts.Join {
			consumers++
		}
		if r.opts.Group != "" {
			grouped++
		}
	}
	s.assert(consumers == s.consumers, "consumers counts the readers that receive messages")
	for _, g := range s.groups {
		s.checkGroup(g)
		grouped -= len(g.members) + len(g.readers)
	}
	s.assert(grouped == 0, "the groups list the readers that name them")
}

func (s *Stream) checkGroup(g *group) {
	s.assert(len(g.members)+len(g.readers) > 0, "an empty group is forgotten")
	s.assert(g.active == nil || g.leaving == nil, "no member is active while another steps down")
	s.assert(g.active == nil || slices.Contains(g.members, g.active), "the active member is a member")
	s.assert((g.timer != nil) == (g.leaving != nil), "a step-down has a time limit")
	s.assert(g.active != nil || g.leaving != nil || len(g.members) == 0 || !s.begun || s.ended != nil, "a group has an active member")
	for _, r := range g.readers {
		s.assert(r.barred.Load() != (g.active != nil && g.active.opts.Member == r.opts.Member), "only the active member reads")
	}
}

// checkCommitted checks a block before it becomes readable. mu is held, and bounds is current.
func (s *Stream) checkCommitted(w *write) {
	base := w.op.Desc.Base
	// A restore skips offsets by trimming them. The log of a deleted stream has no bounds.
	skipped := s.readable < base && (base <= s.bounds.First || s.bounds == block.StreamBounds{})
	s.assert(base == s.readable || skipped, "committed blocks have consecutive offsets")
}

// checkPiece checks the offsets from first up to end before r delivers them.
func (r *reader) checkPiece(first, end uint64) {
	r.s.assert(r.position.Load() <= first && first < end, "a reader delivers offsets once and in order")
}

func (s *Stream) assert(holds bool, rule string) {
	if !holds {
		invariant.Broken("stream "+s.opts.Name+" breaks an invariant", errors.New(rule))
	}
}

// checkInvariants checks the cache after an extent of s was added. mu is held.
func (c *Cache) checkInvariants(s *Stream) {
	if c.uncheckedCalls--; c.uncheckedCalls >= 0 {
		return
	}
	c.uncheckedCalls = len(c.entries) / checkedPerCall
	bytes, own := int64(0), 0
	for _, e := range c.entries {
		if bytes += int64(e.size + extentOverhead); e.of == s {
			own++
		}
	}
	s.assert(bytes == c.bytes, "Cache.bytes is the sum of the extents")
	s.assert(own == len(s.cached), "a stream lists its extents in the cache")
	for i, e := range s.cached {
		s.assert(i == 0 || s.cached[i-1].next() <= e.next(), "cached extents are in offset order")
	}
}
