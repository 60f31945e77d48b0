package bodypack

import "github.com/brokerd/brokerd/amqp/block"

// Span is the place of a body, or of a part of one.
type Span struct{ Pos, Len int }

// In returns the bytes of s.
func (s Span) In(data []byte) []byte { return data[s.Pos : s.Pos+s.Len] }

// Likely reports whether a hot path should search count records of this total size. It spares small
// messages the search, and misses a rare large one among them.
func Likely(size, count int) bool {
	return size >= block.SharedBody && size >= count*(block.SharedBody/8)
}

// Find returns the shared bodies of records.
func Find(records []byte) []Span { return new(Finder).Append(nil, records, 0) }

// Finder finds the shared bodies of records that come in pieces. It accepts any bytes.
type Finder struct {
	// MaxLen, unless 0, skips longer bodies. Their last pieces would push the first out of a window.
	MaxLen int
	// Rest is how many bytes of the last body are in later pieces. Clear it to begin with a record.
	Rest   int
	shared bool // of that body
}

// Append adds the shared bodies of the next piece to spans. offset is added to their positions.
func (f *Finder) Append(spans []Span, piece []byte, offset int) []Span {
	for pos := 0; ; {
		n := min(f.Rest, len(piece)-pos)
		if f.shared && n >= block.SharedBody {
			spans = append(spans, Span{offset + pos, n})
		}
		f.Rest -= n
		pos += n

		record := piece[pos:]
		if len(record) < block.PrefixLen {
			return spans
		}
		body := block.BodyLenOf(record)
		head := block.RecordLen(record) - body
		if body < 0 || head < block.PrefixLen || head > len(record) {
			return spans
		}
		fits := f.MaxLen == 0 || body <= f.MaxLen
		f.Rest, f.shared = body, fits && block.FlagsOf(record)&block.Copied != 0
		pos += head
	}
}
