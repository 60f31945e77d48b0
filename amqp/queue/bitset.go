package queue

import (
	"math/bits"

	"github.com/brokerd/brokerd/amqp/block"
)

// bitset is a set of small integers. The zero value is empty and has no memory.
type bitset []uint64

func (b bitset) has(i uint32) bool {
	w := int(i >> 6)
	return w < len(b) && b[w]&(1<<(i&63)) != 0
}

// wordMask returns the bits of word w that lie within [lo, hi], which must overlap the word.
func wordMask(w, lo, hi uint32) uint64 {
	mask := ^uint64(0)
	if w == lo>>6 {
		mask <<= lo & 63
	}
	if w == hi>>6 {
		mask &= ^uint64(0) >> (63 - hi&63)
	}
	return mask
}

// setRange adds [lo, hi] and returns how many members are new. It first grows b to n bits.
func (b *bitset) setRange(lo, hi, n uint32) uint32 {
	if need := int(n+63) >> 6; len(*b) < need {
		grown := make(bitset, need)
		copy(grown, *b)
		*b = grown
	}
	s := *b
	var added uint32
	for w := lo >> 6; w <= hi>>6; w++ {
		mask := wordMask(w, lo, hi)
		added += uint32(bits.OnesCount64(mask &^ s[w]))
		s[w] |= mask
	}
	return added
}

// clearRange removes [lo, hi].
func (b bitset) clearRange(lo, hi uint32) {
	for w := lo >> 6; w <= hi>>6 && int(w) < len(b); w++ {
		b[w] &^= wordMask(w, lo, hi)
	}
}

// countRange returns how many of [lo, hi] are in the set.
func (b bitset) countRange(lo, hi uint32) uint32 {
	var n uint32
	for w := lo >> 6; w <= hi>>6 && int(w) < len(b); w++ {
		n += uint32(bits.OnesCount64(b[w] & wordMask(w, lo, hi)))
	}
	return n
}

// each calls fn for every run of members within [lo, hi]. fn may remove the run.
func (b bitset) each(lo, hi uint32, fn func(lo, hi uint32)) { b.eachRun(true, lo, hi, fn) }

// eachOther calls fn for every run within [lo, hi] that is not in the set.
func (b bitset) eachOther(lo, hi uint32, fn func(lo, hi uint32)) { b.eachRun(false, lo, hi, fn) }

func (b bitset) eachRun(member bool, lo, hi uint32, fn func(lo, hi uint32)) {
	for i := lo; i <= hi; i++ {
		if b.has(i) != member {
			continue
		}
		first := i
		for i < hi && b.has(i+1) == member {
			i++
		}
		fn(first, i)
	}
}

// slice returns the members of [lo, lo+n) as a set of its own, shifted to start at 0.
func (b bitset) slice(lo, n uint32) bitset { return bitset(block.Settled(b).Part(lo, n)) }
