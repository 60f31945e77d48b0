package stream

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// Gap is a run of offsets, from First to before Next, that have no message.
//
// The log holds it as a filler: a packed record without entries, in a block of its own. So the log's
// offsets stay consecutive, and a copy or a backup carries the gap like any record. A state repeats
// it, so that counting needs no read.
type Gap struct {
	First, Next uint64
	Last        uint64 // Stats.Last before the gap
}

// Gaps are ascending, and do not overlap.
type Gaps []Gap

// Count returns the number of messages with offsets in [from, to).
func (gaps Gaps) Count(from, to uint64) uint64 {
	n := to - min(from, to)
	for _, g := range gaps {
		if lo, hi := max(g.First, from), min(g.Next, to); lo < hi {
			n -= hi - lo
		}
	}
	return n
}

// Back returns the offset of the nth message before an offset, or 0 if there are fewer.
func (gaps Gaps) Back(offset, n uint64) uint64 {
	for _, g := range slices.Backward(gaps) {
		if between := offset - min(g.Next, offset); g.First < offset && between < n {
			offset, n = g.First, n-between
		}
	}
	return offset - min(n, offset)
}

// ahead returns the offset after the next n messages from an offset on.
func (gaps Gaps) ahead(offset, n uint64) uint64 {
	for _, g := range gaps {
		if between := g.First - min(offset, g.First); g.Next > offset && between < n {
			offset, n = g.Next, n-between
		}
	}
	return offset + n
}

// Skip leaves the next n offsets without messages, and waits for the commit. A reader that asks for
// one of them gets the next message. n must be positive. It needs meta.FeatureGaps.
func (s *Stream) Skip(n uint32) error {
	return s.commit(func() error {
		s.submitGap(uint64(n), cmp.Or(s.time, s.opts.Clock.Now()))
		return nil
	})
}

// submitOwedGaps appends those of Options.OwedGaps. mu is held.
func (s *Stream) submitOwedGaps() {
	s.mayOwe = false
	for _, n := range s.opts.OwedGaps() {
		s.submitGap(uint64(n), cmp.Or(s.time, s.opts.Clock.Now()))
	}
}

// submitGap appends a filler. mu is held.
func (s *Stream) submitGap(n uint64, time int64) {
	g := Gap{First: s.next, Next: s.next + n, Last: s.lastBlock(s.bounds)}
	if s.open != nil {
		g.Last = s.open.op.Desc.Base
	}
	value, _ := binary.Append(nil, binary.LittleEndian, g) // its size is fixed
	state := &block.Op{Kind: block.OpState, Queue: s.opts.ID, Records: value,
		Desc: block.Desc{Base: block.GapState + uint64(len(s.gaps)), Size: uint32(len(value))}}
	s.gaps = append(slices.Clip(s.gaps), g)
	s.submit(addition{records: filler(n, time), offsets: n, states: []*block.Op{state}}, time)
	s.open = nil // no message may join it
}

func recoverGaps(states []block.State) (gaps Gaps) {
	for _, s := range states {
		if s.Desc.Base&block.StreamStateKinds != block.GapState {
			continue
		}
		var g Gap
		if _, err := binary.Decode(s.Value, binary.LittleEndian, &g); err == nil {
			gaps = append(gaps, g)
		}
	}
	slices.SortFunc(gaps, func(a, b Gap) int { return cmp.Compare(a.First, b.First) })
	return gaps
}

// lastBlock returns the first offset of the last block with messages. mu is held.
func (s *Stream) lastBlock(b block.StreamBounds) uint64 {
	if n := len(s.gaps); n > 0 && s.gaps[n-1].Next == b.Next {
		return max(s.gaps[n-1].Last, b.First)
	}
	return b.LastBlock
}

func filler(offsets uint64, time int64) []byte {
	k := Packer{Messages: int(offsets)}
	r := k.Record()
	r.Arrived = time
	return block.AppendRecord(nil, &r)
}

// IsFiller reports whether the record at the start of b stands for a Gap.
func IsFiller(b []byte) bool {
	p, packed := ParsePacked(&block.Record{Envelope: block.EnvelopeOf(b)})
	return packed && p.Entries == 0
}
