package dedup

import (
	"encoding/binary"
	"hash/maphash"
)

// KeyCost is the memory of a key in a Window, in bytes: a slot and half a bucket.
const KeyCost = 30

// ring is a queue of entries with a hash index. A Go map takes four times the memory, and never
// shrinks. The entry with the number n is in slot n modulo len(slots). A link is the index of a slot
// plus one, or 0 for none.
type ring struct {
	slots       []slot
	buckets     []uint32 // links
	first, next uint64   // the ring holds the numbers [first, next)
	keys        int      // slots in the index
}

type slot struct {
	key  Key     // zero if the slot is not in the index
	time [8]byte // an int64 would need padding
	next uint32  // link to the next slot of the bucket
}

func (s *slot) entry() Entry { return Entry{s.key, int64(binary.LittleEndian.Uint64(s.time[:]))} }

func (s *slot) setTime(t int64) { binary.LittleEndian.PutUint64(s.time[:], uint64(t)) }

// seed keeps publishers from choosing keys of one bucket.
var seed = maphash.MakeSeed()

func (r *ring) len() int { return int(r.next - r.first) }

func (r *ring) at(number uint64) *slot { return &r.slots[number%uint64(len(r.slots))] }

// link returns the link to the slot of k, or the empty one that ends its bucket. r must have slots.
func (r *ring) link(k Key) *uint32 {
	l := &r.buckets[maphash.Bytes(seed, k[:])>>32*uint64(len(r.buckets))>>32]
	for *l != 0 && r.slots[*l-1].key != k {
		l = &r.slots[*l-1].next
	}
	return l
}

// find returns the slot of k, or nil.
func (r *ring) find(k Key) *slot {
	if r.keys > 0 {
		if l := *r.link(k); l != 0 {
			return &r.slots[l-1]
		}
	}
	return nil
}

// forget takes k out of the index. Its entry keeps its place.
func (r *ring) forget(k Key) {
	if r.keys == 0 {
		return
	}
	if l := r.link(k); *l != 0 {
		s := &r.slots[*l-1]
		*l, s.key = s.next, Key{}
		r.keys--
	}
}

// push appends e, which replaces an earlier entry of its key in the index. A slot must be free.
func (r *ring) push(e Entry) {
	i := r.next % uint64(len(r.slots))
	r.next++
	s := &r.slots[i]
	s.key, s.next = e.Key, 0
	if s.setTime(e.Time); e.Key == (Key{}) {
		return
	}
	l := r.link(e.Key)
	if *l == 0 {
		r.keys++
	} else {
		old := &r.slots[*l-1]
		s.next, old.key = old.next, Key{}
	}
	*l = uint32(i + 1)
}

func (r *ring) pop() {
	r.forget(r.at(r.first).key)
	r.first++
}

// resize changes the number of slots, which must suffice for the entries.
func (r *ring) resize(slots int) {
	old := *r
	*r = ring{slots: make([]slot, slots), buckets: make([]uint32, (slots+1)/2), first: old.first, next: old.first}
	for n := old.first; n < old.next; n++ {
		r.push(old.at(n).entry())
	}
}
