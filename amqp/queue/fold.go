package queue

import (
	"encoding/binary"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// The segments of a block that is not merged would take more memory than all the rest of a paged-out
// backlog. While nothing but their descriptions matters, a block keeps them folded into a few bytes
// each.

// fold replaces b.segs by b.folded, if the segments are stored, have no gaps and have no bitmaps.
func (b *memBlock) fold() {
	if len(b.segs) < 2 || !b.sealed || b.pruned || b.covered < b.count {
		return
	}
	if slices.ContainsFunc(b.segs, func(s *segment) bool { return !s.stored || s.marked || s.log != nil }) {
		return
	}
	folded := make([]byte, 0, 256)
	for _, s := range b.segs {
		d := s.desc
		for _, n := range [...]uint32{d.Count, d.Persistent, d.Size, d.Size - d.Bodies} {
			folded = binary.AppendUvarint(folded, uint64(n))
		}
		folded = binary.AppendUvarint(folded, uint64(d.MinDeadline))
	}
	b.segs, b.folded = nil, string(folded)
}

// foldedParts decodes b.folded.
func (b *memBlock) foldedParts() (parts []loadPart) {
	rest := []byte(b.folded)
	for first, pos := uint32(0), 0; len(rest) > 0; {
		var numbers [5]uint64
		for i := range numbers {
			n, used := binary.Uvarint(rest)
			numbers[i], rest = n, rest[used:]
		}
		d := block.Desc{
			Base: b.base + uint64(first), Count: uint32(numbers[0]), Persistent: uint32(numbers[1]),
			Size: uint32(numbers[2]), Bodies: uint32(numbers[2] - numbers[3]), MinDeadline: int64(numbers[4]),
		}
		parts = append(parts, loadPart{desc: d, first: first, n: d.Count, pos: pos})
		first, pos = first+d.Count, pos+int(d.Size)
	}
	return parts
}

// segments unfolds the segments of b, and returns them.
func (b *memBlock) segments() []*segment {
	if b.folded == "" {
		return b.segs
	}
	for _, p := range b.foldedParts() {
		b.segs = append(b.segs, &segment{q: b.subqueue.q, blk: b, first: p.first, n: p.n, pos: p.pos, desc: p.desc,
			stored: true, state: segmentClaimed, segmentWrite: noWrite})
	}
	b.folded = ""
	return b.segs
}

// inLog reports whether b has any segment.
func (b *memBlock) inLog() bool { return len(b.segs) > 0 || b.folded != "" }
