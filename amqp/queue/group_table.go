package queue

import "math/bits"

// table is a hash table with linear probing. Each delivery of a group adds two entries and its
// acknowledgement removes them. A Go map is slower at that, and never shrinks. The zero value is
// empty. The greatest key is reserved.
type table[K ~uint64, V any] struct {
	slots []tableSlot[K, V] // a power of two, at most 5/8 of them used
	n     int
}

type tableSlot[K ~uint64, V any] struct {
	key   K // plus one; 0 for a free slot
	value V
}

// keptSlots is the size below which a table does not shrink.
const keptSlots = 4096

func (t *table[K, V]) home(stored K) int {
	i, _ := bits.Mul64(uint64(stored)*spread, uint64(len(t.slots)))
	return int(i)
}

// find returns the slot of key, or the free one that it would take.
func (t *table[K, V]) find(key K) int {
	i := t.home(key + 1)
	for t.slots[i].key != key+1 && t.slots[i].key != 0 {
		i = (i + 1) & (len(t.slots) - 1)
	}
	return i
}

// get returns the value of key, or the zero value.
func (t *table[K, V]) get(key K) (v V) {
	if t.n == 0 {
		return v
	}
	return t.slots[t.find(key)].value
}

// add enters a key that is not in the table.
func (t *table[K, V]) add(key K, v V) {
	if t.n++; 8*t.n > 5*len(t.slots) {
		t.resize(max(8, 2*len(t.slots)))
	}
	t.slots[t.find(key)] = tableSlot[K, V]{key + 1, v}
}

// remove is get, and deletes the key.
func (t *table[K, V]) remove(key K) (v V) {
	if t.n == 0 {
		return v
	}
	hole, mask := t.find(key), len(t.slots)-1
	if v = t.slots[hole].value; t.slots[hole].key == 0 {
		return v
	}
	// A later entry moves up if the hole would cut it off from its home.
	for i := (hole + 1) & mask; t.slots[i].key != 0; i = (i + 1) & mask {
		if (i-t.home(t.slots[i].key))&mask >= (i-hole)&mask {
			t.slots[hole], hole = t.slots[i], i
		}
	}
	t.slots[hole] = tableSlot[K, V]{}
	if t.n--; len(t.slots) > keptSlots && 8*t.n < len(t.slots) {
		t.resize(len(t.slots) / 2)
	}
	return v
}

func (t *table[K, V]) resize(slots int) {
	old := t.slots
	t.slots = make([]tableSlot[K, V], slots)
	for _, s := range old {
		if s.key != 0 {
			t.slots[t.find(s.key-1)] = s
		}
	}
}

// values yields all values. The table must not change meanwhile.
func (t *table[K, V]) values(yield func(V) bool) {
	for _, s := range t.slots {
		if s.key != 0 && !yield(s.value) {
			return
		}
	}
}
