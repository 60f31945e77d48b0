package wiremqtt

import (
	"bytes"
	"encoding/binary"
	"slices"
	"unicode/utf8"
)

// Version is the protocol level of a connection.
type Version uint8

// The versions.
const (
	V31  Version = 3
	V311 Version = 4
	V5   Version = 5
)

// Type is the type of a packet (2.1.2).
type Type uint8

// The packet types.
const (
	TypeConnect Type = iota + 1
	TypeConnack
	TypePublish
	TypePuback
	TypePubrec
	TypePubrel
	TypePubcomp
	TypeSubscribe
	TypeSuback
	TypeUnsubscribe
	TypeUnsuback
	TypePingreq
	TypePingresp
	TypeDisconnect
	TypeAuth
)

// String returns the standard's name.
func (t Type) String() string {
	return [...]string{"packet type 0", "CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP",
		"SUBSCRIBE", "SUBACK", "UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH"}[t&15]
}

// flags returns the fixed flags of a type other than PUBLISH.
func (t Type) flags() byte {
	if t == TypePubrel || t == TypeSubscribe || t == TypeUnsubscribe {
		return 2
	}
	return 0
}

// Limits of the encoding, in bytes.
const (
	MaxString = 1<<16 - 1
	MaxPacket = 5 + 1<<28 - 1
)

const flagDup = 8

// Packet is a packet whose body is not parsed.
type Packet struct {
	Type  Type
	Flags byte
	Body  []byte
}

// Split returns the packet at the start of b and its size. If size exceeds len(b), the packet is
// incomplete: it has at least that size, and Body is the part that has arrived.
func Split(b []byte) (p Packet, size int, err error) {
	length := 0
	for i := 1; i < len(b); i++ {
		length |= int(b[i]&0x7f) << (7 * (i - 1))
		if b[i] < 0x80 {
			size = i + 1 + length
			return Packet{Type(b[0] >> 4), b[0] & 15, b[i+1 : min(size, len(b))]}, size, nil
		}
		if i == 4 {
			return p, 0, Errorf(MalformedPacket, "remaining length of more than four bytes")
		}
	}
	return p, max(2, len(b)+1), nil
}

// ParseEmpty checks a PINGREQ or PINGRESP.
func ParseEmpty(p Packet) error {
	r := read(p, V311)
	return r.end()
}

// AppendEmpty appends a PINGREQ or PINGRESP.
func AppendEmpty(b []byte, t Type) []byte { return append(b, byte(t)<<4, 0) }

// reader consumes a packet's body. After the first failure it returns zero values.
type reader struct {
	b       []byte
	err     error
	typ     Type
	version Version
}

// read checks the flags of a packet other than PUBLISH. Version 3.1 gives most of them no meaning,
// and marks repeated requests.
func read(p Packet, v Version) reader {
	r := reader{b: p.Body, typ: p.Type, version: v}
	if p.Flags != p.Type.flags() && v != V31 {
		r.fail(MalformedPacket, "has wrong flags")
	}
	return r
}

func (r *reader) fail(reason Reason, what string) {
	if r.b = nil; r.err == nil {
		r.err = &Error{reason, r.typ.String() + " " + what}
	}
}

func (r *reader) end() error {
	if len(r.b) > 0 {
		r.fail(MalformedPacket, "is too long")
	}
	return r.err
}

func (r *reader) take(n int) (b []byte) {
	if n > len(r.b) {
		r.fail(MalformedPacket, "is too short")
		return nil
	}
	b, r.b = r.b[:n:n], r.b[n:]
	return b
}

// number reads a big-endian integer of n bytes.
func (r *reader) number(n int) (v uint32) {
	for _, c := range r.take(n) {
		v = v<<8 | uint32(c)
	}
	return v
}

func (r *reader) varint() uint32 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 || n > 4 {
		r.fail(MalformedPacket, "has a malformed variable byte integer")
		return 0
	}
	r.b = r.b[n:]
	return uint32(v)
}

func (r *reader) id() uint16 {
	id := r.number(2)
	if id == 0 {
		r.fail(ProtocolError, "has the packet identifier 0")
	}
	return uint16(id)
}

func (r *reader) data() []byte { return r.take(int(r.number(2))) }

func (r *reader) text() []byte {
	b := r.data()
	if !ValidString(b) {
		r.fail(MalformedPacket, "has a string that is not UTF-8 or contains NUL")
	}
	return b
}

// ValidString reports whether b may be sent as a string (1.5.4).
func ValidString(b []byte) bool {
	return len(b) <= MaxString && utf8.Valid(b) && bytes.IndexByte(b, 0) < 0
}

// Text is a string in either form.
type Text interface{ ~string | ~[]byte }

func appendID(b []byte, id uint16) []byte { return binary.BigEndian.AppendUint16(b, id) }

func appendData[S Text](b []byte, s S) []byte { return append(appendID(b, uint16(len(s))), s...) }

func varintLen(n int) int {
	size := 1
	for ; n >= 0x80; n >>= 7 {
		size++
	}
	return size
}

// frame turns b[start:] into a packet by inserting the fixed header.
func frame(b []byte, start int, t Type) []byte {
	header := [5]byte{byte(t)<<4 | t.flags()}
	return slices.Insert(b, start, binary.AppendUvarint(header[:1], uint64(len(b)-start))...)
}
