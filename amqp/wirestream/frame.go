package wirestream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
)

var be = binary.BigEndian

// SizeLen is the length in bytes of the size that precedes a frame and does not count itself.
const SizeLen = 4

// Frame is a received frame. Its Reader is at the first field.
type Frame struct {
	Key     Key
	Version uint16
	Reader
}

// ParseFrame parses the frame at the start of b and returns its length in bytes, as far as known.
// If n exceeds len(b), the frame is incomplete and f is empty. A frame whose size is above limit,
// or too small for a key and a version, gives an error that wraps the Code to close with.
func ParseFrame(b []byte, limit uint32) (f Frame, n int, err error) {
	if len(b) < SizeLen {
		return f, SizeLen, nil
	}
	switch size := be.Uint32(b); {
	case size > limit:
		return f, 0, fmt.Errorf("%w: %d bytes, and the limit is %d", FrameTooLarge, size, limit)
	case size < 4:
		return f, 0, fmt.Errorf("%w: %d bytes hold no key and version", UnknownFrame, size)
	default:
		n = SizeLen + int(size)
	}
	if n <= len(b) {
		f = Frame{Key(be.Uint16(b[4:])), be.Uint16(b[6:]), Reader{Rest: b[8:n]}}
	}
	return f, n, nil
}

// Reader decodes fields. After the first failure, which Err keeps, all methods return zero values.
type Reader struct {
	Rest []byte // the bytes that are not read yet
	Err  error
}

var errShort = errors.New("a field runs past the end of the frame")

func (r *Reader) fail(err error) {
	if r.Rest = nil; r.Err == nil {
		r.Err = err
	}
}

// Take reads n bytes.
func (r *Reader) Take(n int) []byte {
	if uint(n) > uint(len(r.Rest)) {
		r.fail(errShort)
		return nil
	}
	b := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return b
}

var zeros [8]byte

// fixed is Take for numbers: on failure it returns zeros.
func (r *Reader) fixed(n int) []byte {
	b := r.Rest
	if len(b) < n {
		r.fail(errShort)
		return zeros[:]
	}
	r.Rest = b[n:]
	return b
}

func (r *Reader) Uint8() uint8   { return r.fixed(1)[0] }
func (r *Reader) Uint16() uint16 { return be.Uint16(r.fixed(2)) }
func (r *Reader) Uint32() uint32 { return be.Uint32(r.fixed(4)) }
func (r *Reader) Uint64() uint64 { return be.Uint64(r.fixed(8)) }

// ShortBytes reads a string without copying it. It returns nil for null.
func (r *Reader) ShortBytes() []byte {
	if n := r.Uint16(); n != math.MaxUint16 {
		return r.Take(int(n))
	}
	return nil
}

// Text reads a string; null is empty.
func (r *Reader) Text() string { return string(r.ShortBytes()) }

// Bytes reads bytes with a 32-bit length. It returns nil for null.
func (r *Reader) Bytes() []byte {
	if n := r.Uint32(); n != math.MaxUint32 {
		return r.Take(int(n))
	}
	return nil
}

// Count reads the length of an array whose items take at least size bytes each. It fails if they
// cannot fit in the frame, so the result is safe to loop over.
func (r *Reader) Count(size int) int {
	n := r.Uint32()
	if uint64(n)*uint64(size) > uint64(len(r.Rest)) {
		r.fail(errShort)
		return 0
	}
	return int(n)
}

// Texts reads an array of strings.
func (r *Reader) Texts() []string {
	list := make([]string, r.Count(2))
	for i := range list {
		list[i] = r.Text()
	}
	return list
}

// Map reads pairs of strings. Clients omit an empty map at the end of a frame.
func (r *Reader) Map() map[string]string {
	m := make(map[string]string)
	if len(r.Rest) > 0 {
		for range r.Count(4) {
			key := r.Text()
			m[key] = r.Text()
		}
	}
	return m
}

// Start reads an offset specification.
func (r *Reader) Start() Start {
	s := Start{Kind: StartKind(r.Uint16())}
	switch {
	case s.Kind > FromTime:
		r.fail(fmt.Errorf("unknown offset type %d", s.Kind))
		return Start{}
	case s.Kind >= FromOffset:
		s.Value = int64(r.Uint64())
	}
	return s
}

// AppendHeader appends the beginning of a frame whose fields take size bytes.
func AppendHeader(b []byte, key Key, version uint16, size int) []byte {
	return be.AppendUint64(b, uint64(size+4)<<32|uint64(key)<<16|uint64(version))
}

// SetSize corrects the size of frame after its fields were appended.
func SetSize(frame []byte) { be.PutUint32(frame, uint32(len(frame)-SizeLen)) }

// AppendFrame appends a frame of version 1. Each field is a sized unsigned integer, int64, bool,
// Key, Code, Start, string (shorter than 65,535 bytes), []byte, []string or map[string]string.
// Another type is a programming error and panics.
func AppendFrame(b []byte, key Key, fields ...any) []byte {
	at := len(b)
	b = AppendHeader(b, key, 1, 0)
	for _, f := range fields {
		b = appendField(b, f)
	}
	SetSize(b[at:])
	return b
}

func appendField(b []byte, field any) []byte {
	switch v := field.(type) {
	case bool:
		if v {
			return append(b, 1)
		}
		return append(b, 0)
	case uint8:
		return append(b, v)
	case uint16:
		return be.AppendUint16(b, v)
	case Key:
		return be.AppendUint16(b, uint16(v))
	case Code:
		return be.AppendUint16(b, uint16(v))
	case uint32:
		return be.AppendUint32(b, v)
	case uint64:
		return be.AppendUint64(b, v)
	case int64:
		return be.AppendUint64(b, uint64(v))
	case string:
		return appendText(b, v)
	case []byte:
		return append(be.AppendUint32(b, uint32(len(v))), v...)
	case Start:
		if b = be.AppendUint16(b, uint16(v.Kind)); v.Kind >= FromOffset {
			b = be.AppendUint64(b, uint64(v.Value))
		}
	case []string:
		b = be.AppendUint32(b, uint32(len(v)))
		for _, s := range v {
			b = appendText(b, s)
		}
	case map[string]string:
		b = be.AppendUint32(b, uint32(len(v)))
		for _, key := range slices.Sorted(maps.Keys(v)) {
			b = appendText(appendText(b, key), v[key])
		}
	default:
		panic("wirestream: field of an unsupported type")
	}
	return b
}

func appendText(b []byte, s string) []byte { return append(be.AppendUint16(b, uint16(len(s))), s...) }
