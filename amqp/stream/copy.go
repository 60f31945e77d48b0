package stream

import (
	"bytes"
	"cmp"
	"math"

	"github.com/brokerd/brokerd/amqp/block"
)

// appendCopy implements OpAppendCopy. Unlike restore, it is safe beside publishers.
func (s *Stream) appendCopy(r Request) (next uint64, aligned bool, _ error) {
	blocks, err := blocksOf(r.Runs)
	if err = cmp.Or(err, checkName(r.Name)); err != nil {
		return 0, false, err
	}
	err = s.commit(func() error {
		if s.settings.Frozen {
			return refusef("the stream takes no messages now")
		}
		if s.mayOwe {
			s.submitOwedGaps()
		}
		progress, _ := s.publisher([]byte(r.Name))
		progress.Time = s.opts.Clock.Now()
		for _, b := range blocks {
			b = restOf(b, progress.Value)
			if b.Count > 0 && !IsFiller(b.Records) {
				s.skipWith(progress, b.First)
				progress.Value += uint64(b.Count)
				s.submitCopy(b, progress.op(s.opts.ID))
			}
		}
		s.open = nil // a publication's states must follow those stored here
		s.skipWith(progress, r.Offset)
		next, aligned = progress.Value, progress.Value == s.next
		for _, o := range r.Offsets {
			if aligned && s.offsets.byName[o.Name] == nil {
				if err := s.storeOffset(o.Name, o.Value, false); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return next, aligned, err
}

// skipWith advances a copy over offsets at which its source has no messages. A stream whose offsets
// are those of the source skips them too. mu is held.
func (s *Stream) skipWith(progress *named, to uint64) {
	if to <= progress.Value {
		return
	}
	if s.next == progress.Value {
		if s.bounds.First == s.next {
			s.opts.Log.Submit(block.TrimOp(s.opts.ID, block.StreamPlace{Offset: to}))
			s.next = to
		}
		for s.next < to {
			s.submitGap(min(to-s.next, math.MaxUint32), s.time)
		}
	}
	progress.Value = to
	s.opts.Log.Submit(progress.op(s.opts.ID))
}

// restOf returns b without the records that begin before an offset.
func restOf(b block.StreamBlock, from uint64) block.StreamBlock {
	for len(b.Records) > 0 && b.First < from {
		n := Span(b.Records)
		b.First, b.Count, b.Records = b.First+n, b.Count-uint32(n), b.Records[lenOf(b.Records, 1):]
	}
	return b
}

// submitCopy appends the records of b, with their time unless the stream has a later one. mu is held.
func (s *Stream) submitCopy(b block.StreamBlock, states ...*block.Op) {
	records, time := bytes.Clone(b.Records), max(b.Time, s.time)
	for pos := 0; pos < len(records); pos += block.RecordLen(records[pos:]) {
		block.ShiftTimes(records[pos:], time-b.Time)
	}
	s.submit(addition{records: records, offsets: uint64(b.Count), states: states}, time)
}
