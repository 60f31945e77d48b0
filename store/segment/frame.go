package segment

import (
	"encoding/binary"
	"hash/crc32"
	"iter"

	"github.com/brokerd/brokerd/amqp/block"
)

// ID identifies a stream. Serial tells apart the lives of a queue that left a group and came back.
type ID struct{ Queue, Serial uint64 }

// Mark is the boundary between two frames.
type Mark struct {
	Position int64
	Offset   uint64 // the first one after the boundary
	Time     int64  // of the block before the boundary
}

// Range is the frames between two marks.
type Range struct{ From, To Mark }

// Bytes returns the length of r.
func (r Range) Bytes() int64 { return r.To.Position - r.From.Position }

// Key is a property by which blocks are ordered.
type Key uint8

// The keys, and the block that a Target selects with each.
const (
	ByOffset   Key = iota // the block that holds the offset
	ByPosition            // the block that holds the position
	ByTime                // the first block that is not older than the time
)

// Target selects a block.
type Target struct {
	Key   Key
	Value uint64
}

// After reports whether the selected block lies after m.
func (t Target) After(m Mark) bool {
	switch t.Key {
	case ByOffset:
		return m.Offset <= t.Value
	case ByPosition:
		return m.Position <= int64(t.Value)
	}
	return m.Time < int64(t.Value)
}

// estimate returns the position of the selected block if the blocks of r are evenly spread.
func (t Target) estimate(r Range) int64 {
	from, to := float64(r.From.Offset), float64(r.To.Offset)
	switch t.Key {
	case ByPosition:
		from, to = float64(r.From.Position), float64(r.To.Position)
	case ByTime:
		from, to = float64(r.From.Time), float64(r.To.Time)
	}
	share := (float64(t.Value) - from) / max(to-from, 1)
	return r.From.Position + int64(min(max(share, 0), 1)*float64(r.Bytes()))
}

// HeaderLen is the length of a frame's header. Its layout, little endian: uint32 seal, uint32
// CRC-32C of the block, uint64 first offset, int64 time, uint32 offsets, uint32 bytes of the block.
const HeaderLen = block.StreamBlockOverhead

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// seal returns the checksum of a header or slot b, whose first four bytes hold it.
func (id ID) seal(position int64, b []byte) uint32 {
	const odd = 0x9e3779b97f4a7c15 // spreads each input over the high bits
	seed := ((id.Queue*odd+id.Serial)*odd + uint64(position)) * odd
	return crc32.Update(uint32(seed>>32), castagnoli, b[4:HeaderLen])
}

// PutHeader writes to b the header of the frame that fills r. crc is the CRC-32C of its block.
func (id ID) PutHeader(b []byte, r Range, crc uint32) {
	le.PutUint32(b[4:], crc)
	le.PutUint64(b[8:], r.From.Offset)
	le.PutUint64(b[16:], uint64(r.To.Time))
	le.PutUint32(b[24:], uint32(r.To.Offset-r.From.Offset))
	le.PutUint32(b[28:], uint32(r.Bytes()-HeaderLen))
	le.PutUint32(b, id.seal(r.From.Position, b))
}

// header is a slice that starts with a frame's header.
type header []byte

func (h header) first() uint64   { return le.Uint64(h[8:]) }
func (h header) time() int64     { return int64(le.Uint64(h[16:])) }
func (h header) count() uint32   { return le.Uint32(h[24:]) }
func (h header) frameLen() int64 { return HeaderLen + int64(le.Uint32(h[28:])) }

func (h header) intact(id ID, position int64) bool {
	return len(h) >= HeaderLen && h.count() > 0 && le.Uint32(h) == id.seal(position, h)
}

// end returns the mark after the frame, which starts at position.
func (h header) end(position int64) Mark {
	return Mark{position + h.frameLen(), h.first() + uint64(h.count()), h.time()}
}

// Frames is a run of whole, intact frames.
type Frames struct {
	Range
	Data []byte
	// Buffer holds Data, and may be nil. The receiver of the Frames calls its Done.
	Buffer *block.Buffer
}

// Allocate returns n bytes for frames, which are not zeroed, and the Buffer that holds them.
func Allocate(n int64) ([]byte, *block.Buffer) {
	const step = 64 << 10 // few sizes, so that buffers are reused
	if n < step/2 {
		return make([]byte, n), nil
	}
	b := block.NewBuffer(int((n + step - 1) / step * step))
	return b.Bytes()[:n], b
}

// Verify returns the whole, intact frames at the start of data, which lies at from.
func (id ID) Verify(from Mark, data []byte) Frames {
	r := Range{from, from}
	for h := header(data); h.intact(id, r.To.Position) && h.frameLen() <= int64(len(h)); h = h[h.frameLen():] {
		if crc32.Checksum(h[HeaderLen:h.frameLen()], castagnoli) != le.Uint32(h[4:]) {
			break
		}
		r.To = h.end(r.To.Position)
	}
	return Frames{Range: r, Data: data[:r.Bytes()]}
}

// Blocks yields the blocks, which point into Data, each with the mark after it.
func (f Frames) Blocks() iter.Seq2[block.StreamBlock, Mark] {
	return func(yield func(block.StreamBlock, Mark) bool) {
		for h, at := header(f.Data), f.From; len(h) > 0; h = h[h.frameLen():] {
			n := h.frameLen()
			at = h.end(at.Position)
			if !yield(block.StreamBlock{First: h.first(), Count: h.count(), Time: h.time(), Records: h[HeaderLen:n:n]}, at) {
				return
			}
		}
	}
}
