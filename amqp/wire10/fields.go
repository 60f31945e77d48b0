package wire10

import (
	"fmt"
	"math"
)

// Optional is a number that may be absent.
type Optional struct {
	N   uint32
	Set bool
}

// Some returns an Optional that is set.
func Some(n uint32) Optional { return Optional{n, true} }

// Or returns the number, or fallback if it is absent.
func (o Optional) Or(fallback uint32) uint32 {
	if o.Set {
		return o.N
	}
	return fallback
}

func (o Optional) append(b []byte) []byte {
	if o.Set {
		return AppendUint(b, o.N)
	}
	return AppendNull(b)
}

// appendText appends a string or a symbol, or null in place of an empty one.
func appendText(b []byte, code byte, s string) []byte {
	if s == "" {
		return AppendNull(b)
	}
	return append(appendSize(b, code, len(s)), s...)
}

// fieldReader reads the fields of a composite type, and remembers whether one had the wrong type.
type fieldReader struct {
	Items
	bad bool
}

func (r *fieldReader) err(code byte) error {
	if r.bad {
		return fmt.Errorf("AMQP 1.0 %s lacks a mandatory field or has one of the wrong type", composites[code])
	}
	return nil
}

// of returns the next field, which must be null or of a kind from lo to hi.
func (r *fieldReader) of(lo, hi Kind) Value {
	v := r.Next()
	if k := v.Kind(); k != Null && (k < lo || k > hi) {
		r.bad = true
		return Value{}
	}
	return v
}

// number and flag read the usual encodings directly, because each transfer has several of them.
func (r *fieldReader) number() Optional {
	if r.left == 0 {
		return Optional{}
	}
	if code := r.rest[0]; kinds[code] == Uint || code == codeNull {
		end := 1 + widths[code>>4]
		n := bigEndian(r.rest[1:end])
		r.left, r.rest = r.left-1, r.rest[end:]
		return Optional{uint32(n), code != codeNull}
	}
	n := r.of(Ubyte, Ulong).Uint()
	r.bad = r.bad || n > math.MaxUint32
	return Some(uint32(n))
}

func (r *fieldReader) flag() bool {
	if r.left == 0 {
		return false
	}
	if code := r.rest[0]; code >= codeNull && code <= codeFalse {
		r.left, r.rest = r.left-1, r.rest[1:]
		return code == codeTrue
	}
	return r.of(Bool, Bool).Bool()
}

func (r *fieldReader) mandatory() uint32 {
	o := r.number()
	r.bad = r.bad || !o.Set
	return o.N
}

func (r *fieldReader) text() string { return string(r.of(String, Symbol).Bytes()) }
func (r *fieldReader) table() Value { return r.of(Map, Map) }

func (r *fieldReader) skip(n int) {
	for range min(n, r.left) {
		r.Next()
	}
}
