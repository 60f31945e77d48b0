package replica

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/store/segment"
)

// streamState is the state of one stream. Its size does not depend on the stream's length. The
// elements of its slices are never modified, so a reader may use a copy after releasing the lock.
type streamState struct {
	id segment.ID
	// Range is the stream's extent. After a trim From.Offset may lie inside the first block, and
	// From.Time has no meaning.
	segment.Range
	firstTime int64  // of the first block
	lastBlock uint64 // first offset of the last block

	// The members differ in the remaining fields. Each block is in the tail, in a gap, or in this
	// member's segments.
	tail []tailBlock // the last blocks; a snapshot has none
	gaps []gap       // in order and disjoint
}

// tailBlock is a block that is only in the log.
type tailBlock struct {
	segment.Range
	pieces []piece
}

// gap is a range of a stream that this member must fetch from another.
type gap struct {
	segment.Range
	damaged bool // otherwise the member has not copied it yet
}

// applyStreamOp applies an opAppend or opTrim. It returns false for a block that does not continue
// its stream.
func (s *state) applyStreamOp(index uint64, o *op) bool {
	q := s.queues[o.queue]
	if q == nil || q.stream == nil {
		if o.kind == opAppend && o.desc.Base != 0 || o.mark != 0 { // the engine of a dropped stream
			if q != nil {
				q.parts = nil
			}
			return true
		}
		q = s.queue(o.queue)
		s.serial++
		q.stream = &streamState{id: segment.ID{Queue: o.queue, Serial: s.serial}}
	}
	if o.kind == opTrim {
		q.stream.trim(block.StreamPlace{Offset: o.desc.Base, Time: o.time, Position: int64(o.mark)})
		return true
	}
	pieces := append(q.parts, piece{index: index, pos: o.data.pos, size: o.data.size, crc: o.data.crc})
	if s.hold {
		pieces[len(pieces)-1].bytes = o.data.bytes
	}
	q.parts = nil
	return q.stream.append(o, pieces)
}

func (st *streamState) append(o *op, pieces []piece) bool {
	if o.desc.Base != st.To.Offset || o.desc.Count == 0 {
		return false
	}
	end := segment.Mark{Position: st.To.Position + segment.HeaderLen, Offset: o.desc.Base + uint64(o.desc.Count), Time: max(o.time, st.To.Time)}
	for _, p := range pieces {
		end.Position += int64(p.size)
	}
	if st.Bytes() == 0 {
		st.firstTime = end.Time
	}
	st.tail = append(st.tail, tailBlock{segment.Range{From: st.To, To: end}, pieces})
	st.To, st.lastBlock = end, o.desc.Base
	return true
}

func (st *streamState) trim(first block.StreamPlace) {
	switch {
	case first.Offset >= st.To.Offset:
		st.To.Offset = first.Offset
		st.From, st.firstTime = st.To, st.To.Time
	case first.Offset >= st.From.Offset && first.Position >= st.From.Position && first.Position < st.To.Position:
		st.From, st.firstTime = segment.Mark{Position: first.Position, Offset: first.Offset}, max(st.firstTime, first.Time)
	}
	st.dropTail(st.From.Position)
	st.gaps = within(st.gaps, st.Range)
}

// dropTail removes the blocks before a position from the tail.
func (st *streamState) dropTail(position int64) {
	n := sort.Search(len(st.tail), func(i int) bool { return st.tail[i].To.Position > position })
	if st.tail = st.tail[n:]; len(st.tail) == 0 {
		st.tail = nil
	}
}

// flushed returns the part of the stream before the tail.
func (st *streamState) flushed() segment.Range {
	if len(st.tail) == 0 {
		return st.Range
	}
	return segment.Range{From: st.From, To: st.tail[0].From}
}

// missing returns the bytes in the gaps.
func (st *streamState) missing() (n int64) {
	for _, g := range st.gaps {
		n += g.Bytes()
	}
	return n
}

// within returns the parts of gaps that lie in r.
func within(gaps []gap, r segment.Range) (list []gap) {
	for _, g := range gaps {
		if g.From.Position <= r.From.Position {
			g.From = r.From
		}
		if g.To.Position > r.To.Position {
			g.To = r.To
		}
		if g.Bytes() > 0 {
			list = append(list, g)
		}
	}
	return list
}

// setGaps replaces the gaps in r with the given ones, and joins neighbours of the same kind.
func (st *streamState) setGaps(r segment.Range, gaps ...gap) {
	before, after := segment.Range{From: st.From, To: r.From}, segment.Range{From: r.To, To: st.To}
	var list []gap
	for _, g := range within(slices.Concat(within(st.gaps, before), gaps, within(st.gaps, after)), st.flushed()) {
		if last := len(list) - 1; last >= 0 && list[last].To.Position == g.From.Position && list[last].damaged == g.damaged {
			list[last].To = g.To
		} else {
			list = append(list, g)
		}
	}
	st.gaps = list
}

// check checks the order of the stream's marks.
func (st *streamState) check() error {
	positions := []int64{st.From.Position}
	for _, g := range st.gaps {
		positions = append(positions, g.From.Position, g.To.Position)
	}
	positions = append(positions, st.flushed().To.Position, st.To.Position)
	if !slices.IsSorted(positions) || st.From.Offset > st.To.Offset || (st.Bytes() == 0) != (st.From.Offset == st.To.Offset) {
		return fmt.Errorf("stream %d: extent %+v with the gaps %+v", st.id.Queue, st.Range, st.gaps)
	}
	return nil
}

// streams yields the streams of s.
func (s *state) streams(yield func(*streamState) bool) {
	for _, q := range s.queues {
		if q.stream != nil && !yield(q.stream) {
			return
		}
	}
}

// stream returns a stream, or nil if it does not exist.
func (s *state) stream(id segment.ID) *streamState {
	if q := s.queues[id.Queue]; q != nil && q.stream != nil && q.stream.id == id {
		return q.stream
	}
	return nil
}

// termEnd is the last applied entry of a term.
type termEnd struct{ term, index uint64 }

// maxTerms bounds state.terms.
const maxTerms = 4096

// noteTerm records that l is committed.
func (s *state) noteTerm(l *raft.Log) {
	if n := len(s.terms); n > 0 && s.terms[n-1].term == l.Term {
		s.terms[n-1].index = l.Index
	} else {
		s.terms = append(s.terms[max(0, n+1-maxTerms):], termEnd{l.Term, l.Index})
	}
}

// includes reports whether s has applied an entry from another member's log. A term has one
// leader, so term and index identify an entry.
func (s *state) includes(l *raft.Log) bool {
	i, ok := slices.BinarySearchFunc(s.terms, l.Term, func(e termEnd, term uint64) int { return cmp.Compare(e.term, term) })
	return ok && l.Index <= s.terms[i].index
}

// streams writes the part of a state that only a group of streams has.
func (e *encoder) streams(s *state) {
	e.numbers(s.serial, uint64(len(s.terms)))
	for _, t := range s.terms {
		e.numbers(t.term, t.index)
	}
	for _, st := range slices.SortedFunc(s.streams, func(a, b *streamState) int { return cmp.Compare(a.id.Serial, b.id.Serial) }) {
		if planted.On(planted.ForgetEmpty) && st.Bytes() == 0 {
			continue
		}
		e.numbers(st.id.Queue, st.id.Serial)
		e.extent(st.Range)
		e.numbers(uint64(st.firstTime), st.lastBlock, uint64(len(st.gaps)))
		for _, g := range st.gaps {
			e.extent(g.Range)
			e.flag(g.damaged)
		}
	}
}

func (d *decoder) streams(s *state) {
	s.serial = d.number()
	for n := d.count(); n > 0 && d.err == nil; n-- {
		s.terms = append(s.terms, termEnd{d.number(), d.number()})
	}
	for d.pos < len(d.buf) {
		st := &streamState{id: segment.ID{Queue: d.number(), Serial: d.number()}, Range: d.extent(), firstTime: int64(d.number()), lastBlock: d.number()}
		for n := d.count(); n > 0 && d.err == nil; n-- {
			st.gaps = append(st.gaps, gap{d.extent(), d.flag()})
		}
		s.queue(st.id.Queue).stream = st
	}
}

func (e *encoder) numbers(list ...uint64) {
	for _, n := range list {
		e.number(n)
	}
}

func (e *encoder) flag(set bool) {
	if set {
		e.number(1)
	} else {
		e.number(0)
	}
}

func (d *decoder) flag() bool { return d.number() != 0 }

func (e *encoder) extent(r segment.Range) {
	e.numbers(uint64(r.From.Position), r.From.Offset, uint64(r.From.Time), uint64(r.To.Position), r.To.Offset, uint64(r.To.Time))
}

func (d *decoder) extent() segment.Range {
	mark := func() segment.Mark {
		return segment.Mark{Position: int64(d.number()), Offset: d.number(), Time: int64(d.number())}
	}
	return segment.Range{From: mark(), To: mark()}
}
