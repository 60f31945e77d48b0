// Package offsets implements a set of offsets, the numbers that identify messages within a queue.
// The code that connects consumers to a queue's leader uses it to track their unacknowledged
// deliveries, so that they can be requeued or claimed again after a failure. A set holds no
// messages and is not safe for concurrent use.
package offsets

import (
	"maps"
	"math/bits"
	"slices"

	"github.com/brokerd/brokerd/amqp/queue"
)

// Set is a set of offsets, stored as a sparse bitmap. Ranges can be added and removed in any order
// at the same cost. The zero value is empty.
type Set struct {
	chunks map[uint64]chunk // by offset / chunkOffsets; none is empty
	n      int
}

const (
	chunkWords   = 4
	chunkOffsets = chunkWords * 64
)

type chunk [chunkWords]uint64

// Len returns the number of offsets in the set.
func (o *Set) Len() int { return o.n }

// mask returns the bits [lo, hi] of word w of a chunk; lo and hi are bits of the chunk.
func mask(w, lo, hi int) uint64 {
	lo, hi = max(lo-w*64, 0), min(hi-w*64, 63)
	if lo > 63 || hi < 0 {
		return 0
	}
	return ^uint64(0) << lo & (^uint64(0) >> (63 - hi))
}

// eachChunk calls fn for the part of r in each chunk.
func eachChunk(r queue.Range, fn func(key uint64, lo, hi int)) {
	for first := r.First; ; {
		key := first / chunkOffsets
		last := min(r.Last, key*chunkOffsets+chunkOffsets-1)
		fn(key, int(first%chunkOffsets), int(last%chunkOffsets))
		if last >= r.Last {
			return
		}
		first = last + 1
	}
}

// Add adds the offsets of r.
func (o *Set) Add(r queue.Range) {
	if o.chunks == nil {
		o.chunks = make(map[uint64]chunk)
	}
	eachChunk(r, func(key uint64, lo, hi int) {
		c := o.chunks[key]
		for w := lo / 64; w <= hi/64; w++ {
			m := mask(w, lo, hi)
			o.n += bits.OnesCount64(m &^ c[w])
			c[w] |= m
		}
		o.chunks[key] = c
	})
}

// Remove removes ranges and returns the parts that were in the set. If all were, it returns ranges
// itself.
func (o *Set) Remove(ranges []queue.Range) []queue.Range {
	whole := true
	var found []queue.Range
	for i, r := range ranges {
		// The size check bounds the work of removeWhole by the size of the set.
		if whole && r.First <= r.Last && r.Last-r.First < uint64(o.n) && o.removeWhole(r) {
			continue
		}
		if whole {
			whole, found = false, slices.Clone(ranges[:i])
		}
		found = o.removeSome(found, r)
	}
	if whole {
		return ranges
	}
	return found
}

// removeWhole removes r and returns true if all of r is in the set.
func (o *Set) removeWhole(r queue.Range) bool {
	all := true
	eachChunk(r, func(key uint64, lo, hi int) {
		c := o.chunks[key]
		for w := lo / 64; w <= hi/64; w++ {
			m := mask(w, lo, hi)
			all = all && c[w]&m == m
		}
	})
	if all {
		eachChunk(r, func(key uint64, lo, hi int) { o.clear(key, lo, hi) })
	}
	return all
}

func (o *Set) clear(key uint64, lo, hi int) {
	c := o.chunks[key]
	for w := lo / 64; w <= hi/64; w++ {
		m := mask(w, lo, hi)
		o.n -= bits.OnesCount64(c[w] & m)
		c[w] &^= m
	}
	if c == (chunk{}) {
		delete(o.chunks, key)
	} else {
		o.chunks[key] = c
	}
}

// removeSome removes the members within r and appends them to found.
func (o *Set) removeSome(found []queue.Range, r queue.Range) []queue.Range {
	for _, f := range o.All() {
		f.First, f.Last = max(f.First, r.First), min(f.Last, r.Last)
		if f.First <= f.Last {
			eachChunk(f, func(key uint64, lo, hi int) { o.clear(key, lo, hi) })
			found = append(found, f)
		}
	}
	return found
}

// All returns the set as ascending ranges.
func (o *Set) All() []queue.Range {
	var list []queue.Range
	for _, k := range slices.Sorted(maps.Keys(o.chunks)) {
		for w, word := range o.chunks[k] {
			for at := k*chunkOffsets + uint64(w)*64; word != 0; {
				skip := bits.TrailingZeros64(word)
				at += uint64(skip)
				run := bits.TrailingZeros64(^(word >> skip))
				if n := len(list); n > 0 && list[n-1].Last+1 == at {
					list[n-1].Last += uint64(run)
				} else {
					list = append(list, queue.Range{First: at, Last: at + uint64(run) - 1})
				}
				at += uint64(run)
				if skip+run == 64 {
					break
				}
				word >>= skip + run
			}
		}
	}
	return list
}

// Take empties the set and returns what was in it.
func (o *Set) Take() []queue.Range {
	list := o.All()
	*o = Set{}
	return list
}
