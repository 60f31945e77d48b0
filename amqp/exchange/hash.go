package exchange

import (
	"encoding/binary"
	"math/bits"
)

// This hash selects a message's queue, so it must never change between releases. Otherwise messages
// with one key would be split over two queues, and nodes would disagree during an upgrade. It need
// not resist collisions, which only send messages to the same queue.

// Odd numbers whose bits look random.
const (
	hashStart  = 0x243f6a8885a308d3 // pi
	hashFactor = 0x9e3779b97f4a7c15 // golden ratio
	hashSecond = 0xb7e151628aed2a6b // e
)

// hashBytes extends the hash h with b.
func hashBytes(h uint64, b []byte) uint64 {
	h = fold(h ^ uint64(len(b)))
	for ; len(b) >= 8; b = b[8:] {
		h = fold(h ^ binary.LittleEndian.Uint64(b))
	}
	if len(b) > 0 {
		var last [8]byte
		copy(last[:], b)
		h = fold(h ^ binary.LittleEndian.Uint64(last[:]))
	}
	return h
}

// fold mixes x so that each input bit affects many output bits.
func fold(x uint64) uint64 {
	high, low := bits.Mul64(x^hashSecond, hashFactor)
	return high ^ low
}

// scramble finalizes a hash. It is a bijection in which each input bit affects every output bit.
func scramble(x uint64) uint64 {
	x = (x ^ x>>32) * hashFactor
	x = (x ^ x>>29) * hashSecond
	return x ^ x>>32
}

// hashKeys returns the hash of all routing keys.
func hashKeys(m *Message) uint64 {
	h := hashBytes(hashStart, m.Key)
	for _, key := range m.Extra {
		h = hashBytes(h, key)
	}
	return scramble(h)
}

// hashHeader returns the hash of the first header with this name, and that of the empty string if
// there is none. Integers are the same in all widths.
func hashHeader(headers []byte, name string) uint64 {
	v := fieldOf(headers, name)
	if n, ok := v.Int(); ok {
		return hashNumber(uint64(n))
	}
	return scramble(hashBytes(hashStart, v.Data))
}

func hashNumber(n uint64) uint64 {
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], n)
	return scramble(hashBytes(hashStart, b[:]))
}
