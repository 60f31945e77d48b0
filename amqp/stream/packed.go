package stream

import (
	"encoding/binary"
	"hash/crc32"
	"iter"
	"math"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
)

// The body of a packed record is a run of entries as the stream protocol sends them, big endian:
//
//	a message:   uint32 length, top bit clear | bytes
//	a sub-batch: uint8 0x80 + compression<<4 | uint16 messages | uint32 uncompressed length |
//	             uint32 length | bytes
//
// Its envelope is, little endian:
//
//	0  uint8  PackedKind
//	1  uint16 entries
//	3  uint32 messages
//	7  uint32 CRC-32 IEEE of the body
//	11 uint16 length of the publisher's reference
//	13 uint32 length of the ids
//	17 reference, ids, filter values
//
// Ids are present with a reference: for each entry the varint difference to the id before. A filter
// value is a uvarint, its length plus one or 0 for none, and its bytes. The list may end early.

const (
	// PackedKind is the first byte of the envelope of a packed record.
	PackedKind = 3
	// MaxEntries bounds the entries of a packed record, as the protocol does for a chunk.
	MaxEntries = math.MaxUint16

	packedHeadLen   = 17
	messageHeadLen  = 4
	subBatchHeadLen = 11
)

// noProperties is an empty list of 0-9-1 properties.
var noProperties = []byte{0, 0}

// Entry is a message or a sub-batch of the stream protocol.
type Entry struct {
	Wire   []byte // the whole entry, see CutEntry
	ID     uint64 // publishing id; kept only with a reference
	Filter []byte // filter value, nil for none
}

// CutEntry splits b after its first entry. ok is false if that is incomplete or holds no message.
func CutEntry(b []byte) (wire, rest []byte, ok bool) {
	head := messageHeadLen
	if len(b) > 0 && b[0]&0x80 != 0 {
		head = subBatchHeadLen
	}
	if len(b) < head {
		return nil, b, false
	}
	n := uint64(head) + uint64(binary.BigEndian.Uint32(b[head-4:]))
	if n > uint64(len(b)) || head == subBatchHeadLen && b[1]|b[2] == 0 {
		return nil, b, false
	}
	return b[:n:n], b[n:], true
}

// SubBatch reports whether e is a sub-batch.
func (e *Entry) SubBatch() bool { return e.Wire[0]&0x80 != 0 }

// Messages returns the number of offsets that e takes.
func (e *Entry) Messages() int {
	if e.SubBatch() {
		return int(binary.BigEndian.Uint16(e.Wire[1:]))
	}
	return 1
}

// Packed is a parsed packed record: many messages of the stream protocol, which the broker stores
// and delivers without looking at each. It takes one offset for each message.
type Packed struct {
	Entries, Messages int
	CRC               uint32 // CRC-32 IEEE of Body
	Body              []byte
	Reference         []byte // of the publisher; empty without deduplication

	ids, filters []byte
}

// ParsePacked returns false if r is an ordinary record. The result points into r's memory.
func ParsePacked(r *block.Record) (p Packed, ok bool) {
	e := r.Envelope
	if len(e) < packedHeadLen || e[0] != PackedKind {
		return p, false
	}
	le, rest := binary.LittleEndian, e[packedHeadLen:]
	ref, ids := uint64(le.Uint16(e[11:])), uint64(le.Uint32(e[13:]))
	if ref+ids > uint64(len(rest)) || le.Uint32(e[3:]) == 0 {
		return p, false
	}
	return Packed{Entries: int(le.Uint16(e[1:])), Messages: int(le.Uint32(e[3:])), CRC: le.Uint32(e[7:]), Body: r.Body,
		Reference: rest[:ref], ids: rest[ref : ref+ids], filters: rest[ref+ids:]}, true
}

// All yields the entries of p.
func (p *Packed) All() iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		var e Entry
		for body, ids, filters, ok := p.Body, p.ids, p.filters, true; ok; ok = yield(e) {
			if e.Wire, body, ok = CutEntry(body); !ok {
				return
			}
			if step, n := binary.Varint(ids); n > 0 {
				e.ID, ids = e.ID+uint64(step), ids[n:]
			}
			e.Filter = nil
			if size, n := binary.Uvarint(filters); n > 0 {
				if filters = filters[n:]; size > 0 && size-1 <= uint64(len(filters)) {
					e.Filter, filters = filters[:size-1], filters[size-1:]
				}
			}
		}
	}
}

// Packer builds packed records. The zero value is ready for use.
type Packer struct {
	// Reference names the publisher for deduplication, in at most MaxNameLen bytes. It may be empty.
	Reference string
	// Body holds the entries so far. The caller may replace it while it is empty.
	Body              []byte
	Entries, Messages int

	id                     uint64 // of the last entry
	filtered               int    // entries that filters covers
	ids, filters, envelope []byte
}

// Add copies e, whose Wire comes from CutEntry. The caller keeps to MaxEntries.
func (k *Packer) Add(e Entry) {
	k.Body = append(k.Body, e.Wire...)
	if k.Reference != "" {
		k.ids, k.id = binary.AppendVarint(k.ids, int64(e.ID-k.id)), e.ID
	}
	if e.Filter != nil {
		k.filters = append(k.filters, make([]byte, k.Entries-k.filtered)...)
		k.filters = append(binary.AppendUvarint(k.filters, uint64(len(e.Filter))+1), e.Filter...)
		k.filtered = k.Entries + 1
	}
	k.Entries++
	k.Messages += e.Messages()
}

// Len returns the bytes of body and envelope so far.
func (k *Packer) Len() int {
	return len(k.Body) + packedHeadLen + len(k.Reference) + len(k.ids) + len(k.filters)
}

// Record returns the packed record, which is a filler unless it has an entry. It is valid until Reset.
func (k *Packer) Record() block.Record {
	le := binary.LittleEndian
	e := le.AppendUint16(append(k.envelope[:0], PackedKind), uint16(k.Entries))
	e = le.AppendUint32(le.AppendUint32(e, uint32(k.Messages)), crc32.ChecksumIEEE(k.Body))
	e = le.AppendUint32(le.AppendUint16(e, uint16(len(k.Reference))), uint32(len(k.ids)))
	k.envelope = append(append(append(e, k.Reference...), k.ids...), k.filters...)
	return block.Record{Flags: block.Persistent, Envelope: k.envelope, Properties: noProperties, Body: k.Body}
}

// Reset empties k. It keeps Reference and reuses the memory, that of Body too.
func (k *Packer) Reset() {
	*k = Packer{Reference: k.Reference, Body: k.Body[:0], ids: k.ids[:0], filters: k.filters[:0], envelope: k.envelope}
}

// Span returns the number of offsets that the record at the start of b takes. b need not hold the
// body.
func Span(b []byte) uint64 {
	span, _, _ := measure(b)
	return span
}

// measure is Span. It also reports whether the record is packed, and has a publisher's reference.
func measure(b []byte) (span uint64, packed, named bool) {
	if e := block.EnvelopeOf(b); e != nil {
		if p, ok := ParsePacked(&block.Record{Envelope: e}); ok {
			return uint64(p.Messages), true, len(p.Reference) > 0
		}
	}
	return 1, false, false
}

// End returns the offset after the last message of a piece that a stream has delivered.
func End(p *queue.Piece) uint64 {
	if p.Count == 1 {
		return p.First + Span(p.Records)
	}
	return p.First + uint64(p.Count)
}

// encode returns the encoded form of r with the entries of k in place of its own.
func (k *Packer) encode(r block.Record) []byte {
	packed := k.Record()
	r.Envelope, r.Body = packed.Envelope, packed.Body
	return block.AppendRecord(make([]byte, 0, r.Len()), &r)
}

// valid reports whether the envelope of p describes its body.
func (p *Packed) valid() bool {
	entries, messages, size := 0, 0, 0
	for e := range p.All() {
		entries, messages, size = entries+1, messages+e.Messages(), size+len(e.Wire)
	}
	if p.Entries == 0 { // a filler
		return len(p.Body) == 0
	}
	return entries == p.Entries && messages == p.Messages && size == len(p.Body) && p.CRC == crc32.ChecksumIEEE(p.Body)
}
