package block

import (
	"encoding/binary"
	"math/bits"
)

// A blank stands for a settled record in a block that still has others. It is a valid record of the
// same length, so no offset and no position in the block changes. Its length is all that a store has
// to keep of it.

// blankMark is the flags, the priority and the delivery count of a blank. All later bytes are zeros.
const blankMark = uint32(Persistent) | 0xffffff00

// PutBlank overwrites all of record, which has at least PrefixLen bytes, with a blank.
func PutBlank(record []byte) {
	clear(record)
	binary.LittleEndian.PutUint32(record, uint32(len(record)))
	binary.LittleEndian.PutUint32(record[4:], blankMark)
}

// IsBlank reports whether the record at the start of b is a blank. No message looks like one, because
// each has properties. The times are ignored, since a move shifts them.
func IsBlank(b []byte) bool {
	return binary.LittleEndian.Uint32(b[4:]) == blankMark && binary.LittleEndian.Uint64(b[24:]) == 0
}

// Settled is a bitmap of settled records, as in Op.Gone. The bits behind a block's last record mean
// something else, and are never asked for.
type Settled []uint64

// Has reports whether record i is settled.
func (s Settled) Has(i uint32) bool { return int(i/64) < len(s) && s[i/64]&(1<<(i%64)) != 0 }

// Part returns a new bitmap for the n records from index first on.
func (s Settled) Part(first, n uint32) Settled {
	part := make(Settled, (n+63)/64)
	from := s[min(int(first/64), len(s)):]
	for i := range min(len(part), len(from)) {
		part[i] = from[i] >> (first % 64)
		if i+1 < len(from) {
			part[i] |= from[i+1] << (64 - first%64)
		}
	}
	if n%64 != 0 {
		part[len(part)-1] &= 1<<(n%64) - 1
	}
	return part
}

// Count returns how many of the first n records are settled.
func (s Settled) Count(n uint32) (count uint32) {
	for i, word := range s[:min(len(s), int(n+63)/64)] {
		if rest := n - 64*uint32(i); rest < 64 {
			word &= 1<<rest - 1
		}
		count += uint32(bits.OnesCount64(word))
	}
	return count
}

// Blank overwrites the settled ones among valid records with blanks. It returns the bytes of the
// messages that it has overwritten, and of those that are left.
func (s Settled) Blank(records []byte) (freed, left int) {
	for i := uint32(0); len(records) > 0; i++ {
		n := RecordLen(records)
		switch {
		case IsBlank(records) && ArrivedOf(records) == 0: // a store keeps one with shifted times whole
		case s.Has(i):
			PutBlank(records[:n])
			freed += n
		default:
			left += n
		}
		records = records[n:]
	}
	return freed, left
}
