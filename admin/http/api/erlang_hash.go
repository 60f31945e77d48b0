package api

import (
	"encoding/binary"
	"math"

	"github.com/brokerd/brokerd/amqp/wire"
)

// erlangHash computes Erlang's portable hash (phash2) of the term by which RabbitMQ represents a
// table: a list of {Name, Type, Value}. Each part of the term is mixed into sum in turn.
type erlangHash struct {
	sum  uint32
	long bool // integers of 32 bits count as those of 64
}

const goldenRatio uint32 = 0x9e3779b9

// Each kind of term has a salt, which is this multiple of goldenRatio.
const (
	smallSalt    = 1
	endSalt      = 2
	atomSalt     = 3
	tupleSalt    = 9
	negativeSalt = 10
	positiveSalt = 11
	floatSalt    = 12
	binarySalt   = 13
)

// jenkinsMix is the mixing step of Bob Jenkins's hash lookup2.
func jenkinsMix(a, b, c uint32) (uint32, uint32, uint32) {
	for _, shift := range [][3]int{{13, 8, 13}, {12, 16, 5}, {3, 10, 15}} {
		a = (a - b - c) ^ (c >> shift[0])
		b = (b - c - a) ^ (a << shift[1])
		c = (c - a - b) ^ (b >> shift[2])
	}
	return a, b, c
}

func (h *erlangHash) mix(salt, first, second uint32) {
	salt *= goldenRatio
	_, _, h.sum = jenkinsMix(salt+first, salt+second, h.sum)
}

func (h *erlangHash) table(t wire.Table) {
	for _, f := range t {
		h.mix(tupleSalt, 3, 0)
		h.binary(f.Name)
		h.typed(f.Value)
	}
	h.endList()
}

func (h *erlangHash) endList() { h.mix(endSalt, 2, 0) }

// typed adds the name of v's type, and v.
func (h *erlangHash) typed(v wire.Value) {
	if h.long && v.Kind == wire.KindInt32 {
		v.Kind = wire.KindInt64
	}
	h.atom(v.Kind.String())
	switch v.Kind {
	case wire.KindString, wire.KindBinary:
		h.binary(v.Str)
	case wire.KindBool, wire.KindVoid:
		h.atom(wire.ErlangTerm(v))
	case wire.KindFloat, wire.KindDouble:
		bits := math.Float64bits(v.Float)
		h.mix(floatSalt, uint32(bits>>32), uint32(bits))
	case wire.KindDecimal:
		h.mix(tupleSalt, 2, 0)
		h.unsigned(uint64(v.Scale))
		h.signed(v.Int)
	case wire.KindTimestamp:
		h.unsigned(uint64(v.Int))
	case wire.KindTable:
		h.table(v.Table)
	case wire.KindArray:
		for _, item := range v.Array {
			h.mix(tupleSalt, 2, 0)
			h.typed(item)
		}
		h.endList()
	default:
		h.signed(v.Int)
	}
}

// smallLimit bounds the integers that the hash takes as one word.
const smallLimit = 1 << 27

func (h *erlangHash) unsigned(n uint64) {
	salt := uint32(positiveSalt)
	if n < smallLimit {
		salt = smallSalt
	}
	h.mix(salt, uint32(n), uint32(n>>32))
}

func (h *erlangHash) signed(n int64) {
	switch {
	case n >= 0:
		h.unsigned(uint64(n))
	case n >= -smallLimit:
		h.mix(smallSalt, uint32(-n), 0)
		h.mix(smallSalt, uint32(n), 0)
	default:
		h.mix(negativeSalt, uint32(-n), uint32(-n>>32))
	}
}

// atom adds the PJW hash of a name in ASCII.
func (h *erlangHash) atom(name string) {
	var sum uint32
	for _, c := range []byte(name) {
		sum = sum<<4 + uint32(c)
		top := sum & 0xf0000000
		sum ^= top | top>>24
	}
	h.mix(atomSalt, sum, 0)
}

// binary adds s by lookup2. Its last block is never full, so it has room for the length.
func (h *erlangHash) binary(s string) {
	a, b := goldenRatio, goldenRatio
	h.sum += binarySalt * a
	for rest, more := s, s != ""; more; {
		var block [12]byte
		n := copy(block[:], rest)
		rest, more = rest[n:], n == len(block)
		a += binary.LittleEndian.Uint32(block[:])
		b += binary.LittleEndian.Uint32(block[4:])
		c := binary.LittleEndian.Uint32(block[8:])
		if !more {
			c = c<<8 + uint32(len(s))
		}
		a, b, h.sum = jenkinsMix(a, b, h.sum+c)
	}
}
