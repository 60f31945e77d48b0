package block

import (
	"bytes"
	"encoding/binary"
)

// Consecutive records of a queue usually differ only in body and arrival time. The packed form
// omits what a record shares with the previous one. It must be unpacked to be read, and is never
// stored, so it may change between releases.
//
// The head of a record is everything before its body. A packed record consists of:
//
//   - uvarint(body length << 1 | 1 if the head differs from the previous one);
//   - if it differs: its length, the number of shared bytes, and the remaining bytes;
//   - the arrival time, relative to the previous record;
//   - the body.

// Pack appends the packed form of records, which must include their bodies, to buf.
func Pack(buf, records []byte) []byte {
	var before []byte // head of the record before
	arrived := int64(0)
	for len(records) > 0 {
		n, body := RecordLen(records), BodyLenOf(records)
		head := records[:n-body]
		at := ArrivedOf(head)
		if sameHead(before, head) {
			buf = binary.AppendUvarint(buf, uint64(body)<<1)
		} else {
			shared := sharedHead(before, head)
			buf = binary.AppendUvarint(buf, uint64(body)<<1|1)
			buf = binary.AppendUvarint(buf, uint64(len(head)))
			buf = binary.AppendUvarint(buf, uint64(shared))
			buf = append(buf, head[packedFrom+shared:]...)
			buf = append(buf, head[4:8]...)
		}
		buf = binary.AppendVarint(buf, at-arrived)
		buf = append(buf, records[n-body:n]...)
		before, arrived = head, at
		records = records[n:]
	}
	return buf
}

// packedFrom is where bytewise comparison of heads starts: after length, flags and arrival time.
const packedFrom = 16

// sameHead reports whether the heads differ in nothing but the length of the body and the time of
// arrival.
func sameHead(a, b []byte) bool {
	return len(a) == len(b) && len(a) > 0 && binary.LittleEndian.Uint32(a[4:]) == binary.LittleEndian.Uint32(b[4:]) && bytes.Equal(a[packedFrom:], b[packedFrom:])
}

// sharedHead returns how many bytes from packedFrom on are the same.
func sharedHead(a, b []byte) (n int) {
	most := min(len(a), len(b)) - packedFrom
	for n < most && a[packedFrom+n] == b[packedFrom+n] {
		n++
	}
	return n
}

// Unpack reverses Pack. size is the length of the original records.
func Unpack(packed []byte, size int) []byte {
	records := make([]byte, 0, size)
	before, headLen := 0, 0 // of the record before
	arrived := int64(0)
	for len(packed) > 0 {
		first, n := binary.Uvarint(packed)
		packed = packed[n:]
		at, body := len(records), int(first>>1)
		if first&1 == 0 {
			records = append(records, records[before:before+headLen]...)
		} else {
			length, n := binary.Uvarint(packed)
			shared, m := binary.Uvarint(packed[n:])
			packed = packed[n+m:]
			own := int(length) - packedFrom - int(shared)
			records = append(records, make([]byte, packedFrom)...)
			records = append(records, records[before+packedFrom:][:shared]...)
			records = append(records, packed[:own]...)
			copy(records[at+4:], packed[own:own+4])
			packed = packed[own+4:]
			headLen = int(length)
		}
		later, n := binary.Varint(packed)
		packed = packed[n:]
		arrived += later
		records = append(records, packed[:body]...)
		packed = packed[body:]
		binary.LittleEndian.PutUint32(records[at:], uint32(headLen+body))
		binary.LittleEndian.PutUint64(records[at+8:], uint64(arrived))
		before = at
	}
	return records
}
