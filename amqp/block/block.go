package block

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

// TargetLen is the size in bytes that blocks are packed to. A record longer than this has a block
// of its own.
const TargetLen = 64 << 10

// LargeBody is the smallest body, in bytes, that is shared as a Tail instead of being copied into
// each block.
const LargeBody = 32 << 10

// Block is a run of records that is not yet in a queue. Records holds Count encoded records. If
// Tail is set, Count is 1 and Tail is that record's body, so that several queues can share one
// large body. Publishing a Block transfers ownership of its slices.
type Block struct {
	Records []byte
	Tail    []byte
	Count   int
	Bodies  int64 // bytes of all bodies
	// Persistent is the number of records with the Persistent flag.
	Persistent int
	// MinDeadline is the smallest deadline of the records in Unix milliseconds, 0 for none.
	MinDeadline int64
}

// Size returns the number of bytes that the records take, shared bodies included.
func (b *Block) Size() int { return len(b.Records) + len(b.Tail) }

// Copy returns b with a private copy of Records. Tail is shared.
func (b *Block) Copy() Block {
	c := *b
	c.Records = append(GetArena(len(b.Records)), b.Records...)
	return c
}

// Arrive dates the records of a block that has waited outside its queue to now, in Unix
// milliseconds. Their TTLs and delays start then (docs/behaviour.md 6.2).
func (b *Block) Arrive(now int64) {
	b.MinDeadline = 0
	for pos := 0; pos < len(b.Records); pos += RecordLen(b.Records[pos:]) {
		r := b.Records[pos:]
		ShiftTimes(r, now-ArrivedOf(r))
		if d := DeadlineOf(r); d != 0 && (b.MinDeadline == 0 || d < b.MinDeadline) {
			b.MinDeadline = d
		}
	}
}

// Predates reports whether b was begun before the time t of an Arrive. If it is to follow the blocks
// that were dated then, it must Arrive too, or its TTLs and delays would end before theirs.
func (b *Block) Predates(t int64) bool { return b.Count > 0 && ArrivedOf(b.Records) < t }

// Fits reports whether r may be appended to b. An empty block accepts any record. Otherwise the
// block must stay within TargetLen, and a large body needs a block of its own.
func (b *Block) Fits(r *Record) bool {
	return b.Count == 0 ||
		len(r.Body) < LargeBody && b.Tail == nil && len(b.Records)+r.Len() <= TargetLen
}

// Append adds r. A body of LargeBody bytes or more is kept as Tail; b must be empty then.
func (b *Block) Append(r *Record) {
	if len(r.Body) >= LargeBody {
		b.Records = AppendRecordHead(b.Records, r, len(r.Body))
		b.Tail = r.Body
	} else {
		b.Records = AppendRecord(b.Records, r)
	}
	b.Count++
	b.Bodies += int64(len(r.Body))
	if r.Flags&Persistent != 0 {
		b.Persistent++
	}
	if r.Deadline != 0 && (b.MinDeadline == 0 || r.Deadline < b.MinDeadline) {
		b.MinDeadline = r.Deadline
	}
}

// Header precedes the records of a stored or transmitted block.
//
// Layout, little endian: uint32 magic, uint32 CRC-32C of all following bytes, uint64 queue ID,
// uint64 base offset, uint32 count, uint32 persistent count, int64 minimum deadline, uint32 length
// of the records, uint32 zero.
type Header struct {
	Queue       uint64
	Base        uint64
	Count       uint32
	Persistent  uint32
	MinDeadline int64
	Len         uint32 // bytes of records after the header
}

// HeaderLen is the encoded length of a Header in bytes.
const HeaderLen = 48

const (
	magic          = 0x31424d41 // "AMB1"
	magicEnvelopes = 0x45424d41 // "AMBE", see AppendExported
)

// hasHeader reports whether b starts with a block header.
func hasHeader(b []byte) bool {
	return len(b) >= HeaderLen &&
		(binary.LittleEndian.Uint32(b) == magic || binary.LittleEndian.Uint32(b) == magicEnvelopes)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// AppendStored appends the stored form of a block: its header and the given record bytes (parts, in
// order). h.Len is computed.
func AppendStored(buf []byte, h Header, parts ...[]byte) []byte {
	buf = AppendStoredHeader(buf, h, parts...)
	for _, b := range parts {
		buf = append(buf, b...)
	}
	return buf
}

// AppendStoredHeader appends what AppendStored puts before the parts.
func AppendStoredHeader(buf []byte, h Header, parts ...[]byte) []byte {
	start := len(buf)
	n := 0
	for _, p := range parts {
		n += len(p)
	}
	var p [HeaderLen]byte
	binary.LittleEndian.PutUint32(p[0:], magic)
	binary.LittleEndian.PutUint64(p[8:], h.Queue)
	binary.LittleEndian.PutUint64(p[16:], h.Base)
	binary.LittleEndian.PutUint32(p[24:], h.Count)
	binary.LittleEndian.PutUint32(p[28:], h.Persistent)
	binary.LittleEndian.PutUint64(p[32:], uint64(h.MinDeadline))
	binary.LittleEndian.PutUint32(p[40:], uint32(n))
	buf = append(buf, p[:]...)
	sum := crc32.Checksum(buf[start+8:], castagnoli)
	for _, b := range parts {
		sum = crc32.Update(sum, castagnoli, b)
	}
	binary.LittleEndian.PutUint32(buf[start+4:], sum)
	return buf
}

// AppendExported is AppendStored for backups, which may be read by tools and nodes of any release.
// A block with envelopes gets a different magic number, so that older releases reject it instead of
// reading the envelopes as properties.
func AppendExported(buf []byte, h Header, parts ...[]byte) []byte {
	start := len(buf)
	buf = AppendStored(buf, h, parts...)
	if HasEnvelopes(buf[start+HeaderLen:]) {
		binary.LittleEndian.PutUint32(buf[start:], magicEnvelopes)
	}
	return buf
}

// StoredLen returns the length of the stored block whose first HeaderLen bytes are b.
func StoredLen(b []byte) (int, error) {
	if !hasHeader(b) {
		return 0, fmt.Errorf("%w: no block header in %d bytes", ErrCorrupt, len(b))
	}
	n := binary.LittleEndian.Uint32(b[40:])
	if n > MaxRecordLen {
		return 0, fmt.Errorf("%w: a block of %d bytes", ErrCorrupt, n)
	}
	return HeaderLen + int(n), nil
}

// ParseStored checks and splits the stored form of a block. records points into b. It walks the
// records, so that a block that passes can be walked without further checks.
func ParseStored(b []byte) (h Header, records []byte, err error) {
	if !hasHeader(b) {
		return h, nil, fmt.Errorf("%w: no block header in %d bytes", ErrCorrupt, len(b))
	}
	if got, want := crc32.Checksum(b[8:], castagnoli), binary.LittleEndian.Uint32(b[4:]); got != want {
		return h, nil, fmt.Errorf("%w: checksum %08x, want %08x", ErrCorrupt, got, want)
	}
	h = Header{
		Queue:       binary.LittleEndian.Uint64(b[8:]),
		Base:        binary.LittleEndian.Uint64(b[16:]),
		Count:       binary.LittleEndian.Uint32(b[24:]),
		Persistent:  binary.LittleEndian.Uint32(b[28:]),
		MinDeadline: int64(binary.LittleEndian.Uint64(b[32:])),
		Len:         binary.LittleEndian.Uint32(b[40:]),
	}
	records = b[HeaderLen:]
	if int(h.Len) != len(records) {
		return h, nil, fmt.Errorf("%w: %d bytes of records, header says %d", ErrCorrupt, len(records), h.Len)
	}
	var r Record
	rest := records
	for i := uint32(0); i < h.Count; i++ {
		n, err := Parse(rest, nil, &r)
		if err != nil {
			return h, nil, fmt.Errorf("record %d: %w", i, err)
		}
		rest = rest[n:]
	}
	if len(rest) != 0 {
		return h, nil, fmt.Errorf("%w: %d bytes after the last record", ErrCorrupt, len(rest))
	}
	return h, records, nil
}
