package frontend

import (
	"math"
	"sync/atomic"
)

// sizeBounds are the upper bounds of the buckets by which sizes of messages are counted, in bytes
// of the body; RabbitMQ has the same.
var sizeBounds = [...]uint64{100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000, 50_000_000, 100_000_000}

// sizeRun counts one publisher's messages by size. Most fall in the same bucket as the one before,
// which costs one comparison and no search.
type sizeRun struct {
	from   uint64 // lower bound of the current bucket
	width  uint64 // width of the current bucket; 0 before the first message
	bucket int
	n      uint64 // messages of the run
	bytes  uint64 // sum of all sizes since the last report
	past   [len(sizeBounds) + 1]uint64
	mixed  bool // past is not all zero
}

func (s *sizeRun) add(size uint64) {
	if size-s.from >= s.width {
		s.next(size)
	}
	s.n++
	s.bytes += size
}

// next ends a run.
func (s *sizeRun) next(size uint64) {
	if s.n > 0 {
		s.past[s.bucket] += s.n
		s.n, s.mixed = 0, true
	}
	s.bucket, s.from = 0, 0
	for s.bucket < len(sizeBounds) && size > sizeBounds[s.bucket] {
		s.from = sizeBounds[s.bucket] + 1
		s.bucket++
	}
	last := uint64(math.MaxUint64 - 1)
	if s.bucket < len(sizeBounds) {
		last = sizeBounds[s.bucket]
	}
	s.width = last + 1 - s.from
}

// report adds what was counted to the server's sizes.
func (s *sizeRun) report(to *Sizes) {
	if s.n > 0 {
		to.counts[s.bucket].Add(s.n)
		to.sum.Add(s.bytes)
		s.n, s.bytes = 0, 0
	}
	if s.mixed {
		for i, n := range s.past {
			if n > 0 {
				to.counts[i].Add(n)
			}
		}
		s.past, s.mixed = [len(sizeBounds) + 1]uint64{}, false
	}
}

// Sizes counts the bodies of published messages by their sizes. It is safe for concurrent use.
type Sizes struct {
	counts [len(sizeBounds) + 1]atomic.Uint64
	sum    atomic.Uint64
}

// Buckets returns how many messages there were in all, the sum of their bytes, and how many of them
// were not larger than each bound.
func (s *Sizes) Buckets() (count, sum uint64, below map[float64]uint64) {
	below = make(map[float64]uint64, len(sizeBounds))
	sum = s.sum.Load()
	for i := range s.counts {
		count += s.counts[i].Load()
		if i < len(sizeBounds) {
			below[float64(sizeBounds[i])] = count
		}
	}
	return count, sum, below
}

// Sizes returns a snapshot of the sizes of the messages of all protocols.
func (s *Server) Sizes() *Sizes {
	all := new(Sizes)
	for _, p := range s.ProtocolStats() {
		all.sum.Add(p.Sizes.sum.Load())
		for i := range all.counts {
			all.counts[i].Add(p.Sizes.counts[i].Load())
		}
	}
	return all
}
