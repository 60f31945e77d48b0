package replica

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/internal/invariant"
)

// checkedBlocks is the average number of blocks per queue that checkEntry visits at most. It checks
// longer queues only at some entries, so that tests with a backlog do not take quadratic time.
const checkedBlocks = 32

// assert reports the result of a check.
func assert(err error) {
	if err != nil {
		invariant.Broken("the replica state is inconsistent", err)
	}
}

// checkEntry checks s after the entry data was applied to it. before is a shallow copy of the
// previous state, and durable the index up to which this member has synced its log.
func (s *state) checkEntry(before *state, data []byte, accepted bool, durable uint64) error {
	h, ops, _ := decodeEntry(data, nil) // apply has decoded it
	starts := s.epoch == s.index && s.number == 0
	continues := h.epoch == before.epoch && s.epoch == before.epoch && s.number == before.number+1
	switch {
	case s.index > durable && voters(s.members.Servers) < 3: // no majority can do without this member
		return fmt.Errorf("entry %d is applied before it is durable", s.index)
	case s.index <= before.index || s.term < before.term || s.time < before.time:
		return fmt.Errorf("entry %d moves the index, term or time backwards", s.index)
	case !accepted && (s.epoch != before.epoch || s.number != before.number):
		return fmt.Errorf("entry %d is ignored but advances the sequence", s.index)
	case !accepted:
		return nil
	case h.term != s.term || !starts && !continues:
		return fmt.Errorf("entry %d is accepted out of sequence: %+v", s.index, h)
	case starts:
		return s.check(0)
	}
	var err error
	checked := map[uint64]bool{}
	for _, o := range ops {
		if q := s.queues[o.queue]; q != nil && !checked[o.queue] && s.index%uint64(1+q.blocks.Len()/checkedBlocks) == 0 {
			checked[o.queue], err = true, cmp.Or(err, s.checkQueue(o.queue, 0))
		}
	}
	return err
}

// check checks all of s. No piece may depend on a log entry below index first.
func (s *state) check(first uint64) (err error) {
	if s.epoch+s.number > s.index || s.membersAt > s.index {
		return fmt.Errorf("the epoch or the configuration is ahead of entry %d", s.index)
	}
	records := int64(0)
	for id, q := range s.queues {
		err = cmp.Or(err, s.checkQueue(id, first))
		records += q.records()
	}
	if err == nil && records != s.records {
		return fmt.Errorf("the blocks have %d records, but %d are counted", records, s.records)
	}
	return err
}

func (s *state) checkQueue(id, first uint64) error {
	q, end := s.queues[id], uint64(0)
	outsideLog := func(p piece) bool { return p.index > s.index || p.index != 0 && p.index < first && p.bytes == nil }
	if q.mark < firstMark {
		return fmt.Errorf("queue %d: delivered mark %d is too low", id, q.mark)
	}
	if slices.ContainsFunc(q.parts, func(p piece) bool { return outsideLog(p) || p.index < s.epoch || p.count != 0 }) {
		return fmt.Errorf("queue %d: stale part of an incomplete block", id)
	}
	if q.stream != nil {
		return q.stream.check()
	}
	for _, b := range q.sorted() {
		var count, size uint32
		for _, p := range b.pieces {
			count, size = count+p.count, size+p.size
		}
		// A block lacks whole records if a transfer marked it, or an input of its join, as deleted.
		partial := count < b.desc.Count && size < b.desc.Size
		switch {
		case b.desc.Count == 0 || q.blocks.Get(b.desc.Base) != b:
			return fmt.Errorf("queue %d: block %+v is empty or under the wrong key", id, b.desc)
		case b.desc.Base < end: // an offset must never mean two messages
			return fmt.Errorf("queue %d: block %+v overlaps its predecessor", id, b.desc)
		case !partial && (count != b.desc.Count || size != b.desc.Size):
			return fmt.Errorf("queue %d: the pieces of block %+v add up to %d records, %d bytes", id, b.desc, count, size)
		case slices.ContainsFunc(b.pieces, outsideLog):
			return fmt.Errorf("queue %d: block %+v refers to an entry outside the log", id, b.desc)
		}
		end = b.desc.Base + uint64(b.desc.Count)
	}
	return nil
}
