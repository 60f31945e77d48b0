package convert

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
)

// The envelope of a record from AMQP 1.0 holds what surrounds the record's body in the message:
//
//	uint8 EnvelopeKind | uvarint length, annotations, seams | uvarint cut | uvarint length, head | foot
//
// The annotations are an encoded map. The head runs from the start of the bare message to the body,
// and the foot from the body to the end. If the record's body is the whole message, both are empty
// and the bare message starts at cut. The header section is rebuilt from the 0-9-1 properties, where
// the broker changes it.
//
// Only JoinData writes seams, after a map or a null. Releases that do not know them read just that
// value, and deliver the body as one section.

// EnvelopeKind is the first byte of such an envelope.
const EnvelopeKind = 10

type envelope struct {
	annotations, seams, head, foot []byte
	cut                            uint64
}

func (e *envelope) append(b []byte) []byte {
	b = binary.AppendUvarint(append(b, EnvelopeKind), uint64(len(e.annotations)+len(e.seams)))
	b = append(append(b, e.annotations...), e.seams...)
	b = binary.AppendUvarint(binary.AppendUvarint(b, e.cut), uint64(len(e.head)))
	return append(append(b, e.head...), e.foot...)
}

// parse returns false unless r has a well-formed envelope of AMQP 1.0.
func (e *envelope) parse(r *block.Record) bool {
	return e.split(r.Envelope) && e.cut <= uint64(len(r.Body))
}

func (e *envelope) split(b []byte) bool {
	if len(b) == 0 || b[0] != EnvelopeKind {
		return false
	}
	r := fieldReader{rest: b[1:], ok: true}
	e.annotations, e.cut, e.head = r.bytes(), r.number(), r.bytes()
	e.foot = r.rest
	e.annotations, e.seams = wire10.CutValue(e.annotations)
	return r.ok
}

// fieldReader takes the fields of an envelope from rest. ok turns false when one is cut short.
type fieldReader struct {
	rest []byte
	ok   bool
}

func (r *fieldReader) number() uint64 {
	n, size := binary.Uvarint(r.rest)
	r.rest, r.ok = r.rest[max(size, 0):], r.ok && size > 0
	return n
}

// bytes takes a length and that many bytes. It returns nil once ok is false.
func (r *fieldReader) bytes() (part []byte) {
	n := r.number()
	r.ok = r.ok && n <= uint64(len(r.rest))
	if r.ok {
		part, r.rest = r.rest[:n], r.rest[n:]
	}
	return part
}

// Wrap is FromAMQP10 for a parsed message that has a body and its sections in order. It also
// appends and sets r.Envelope, from which [AppendDelivery] restores the bare message and the footer
// byte for byte. A message that conversion alone restores gets none.
func Wrap(buf, message []byte, m *wire10.Message, r *block.Record) []byte {
	c, start := from10{Message: *m}, len(buf)
	r.Flags, r.Priority = r.Flags&^block.Persistent, 0
	buf = c.convert(buf, message, r)
	r.Properties, r.Envelope = buf[start:len(buf):len(buf)], nil

	e := envelope{cut: uint64(m.BareStart)}
	if end := m.BodyStart + len(m.Body); !c.inexpressible {
		e = envelope{head: message[m.BareStart : end-len(r.Body)], foot: message[end:]}
	}
	var usual [8]byte
	if start = len(buf); m.Annotations.Kind() == wire10.Map {
		buf = wire10.AppendValue(buf, m.Annotations)
		e.annotations = buf[start:]
	} else if len(e.foot) == 0 && bytes.Equal(e.head, wire10.AppendDataHead(usual[:0], len(r.Body))) {
		return buf
	}
	start = len(buf)
	buf = e.append(buf)
	r.Envelope = buf[start:len(buf):len(buf)]
	return buf
}

// mapOf returns null unless b is an encoded value.
func mapOf(b []byte) wire10.Value {
	v, _, _ := wire10.Parse(b)
	return v
}

// MergeAnnotations returns a new encoded map with the entries of both, those of later first.
func MergeAnnotations(earlier, later []byte) []byte {
	b, start := wire10.Begin(nil)
	seen := make(map[string]bool)
	for _, m := range [][]byte{later, earlier} {
		for it := mapOf(m).Items(); it.Len() > 0; {
			if key, v := it.Next(), it.Next(); !seen[string(key.Bytes())] {
				b, seen[string(key.Bytes())] = wire10.AppendValue(wire10.AppendValue(b, key), v), true
			}
		}
	}
	return wire10.EndMap(b, start)
}

// CountAnnotations returns an encoded map with x-delivery-count and x-acquired-count. It leaves out a
// count of 0, and returns nil for an empty map.
func CountAnnotations(delivery, acquired uint32) []byte {
	if delivery|acquired == 0 {
		return nil
	}
	b, start := wire10.Begin(nil)
	if acquired > 0 {
		b = wire10.AppendLong(wire10.AppendSymbol(b, "x-acquired-count"), int64(acquired))
	}
	if delivery > 0 {
		b = wire10.AppendLong(wire10.AppendSymbol(b, annotationCount), int64(delivery))
	}
	return wire10.EndMap(b, start)
}

// DeliveryTime returns x-opt-delivery-time of an encoded map in Unix milliseconds, or 0. Clients send
// a timestamp or an integer.
func DeliveryTime(annotations []byte) int64 {
	switch v := mapOf(annotations).Lookup("x-opt-delivery-time"); v.Kind() {
	case wire10.Timestamp, wire10.Long:
		return v.Int()
	case wire10.Ulong:
		return int64(min(v.Uint(), math.MaxInt64))
	}
	return 0
}

// Annotate sets the annotations of an encoded map in r, for readers of every protocol. It replaces
// the slices of r and does not write to them.
func Annotate(r *block.Record, annotations []byte) {
	var view wire.PropertyView
	if len(r.Envelope) == 0 && !fitHeaders(annotations) && wire.ScanProperties(r.Properties, &view) == nil {
		b, bare := appendSections(nil, r, &view, nil)
		r.Envelope = (&envelope{annotations: b[:bare], head: b[bare:]}).append(nil)
	}
	r.Envelope = AnnotateEnvelope(r.Envelope, annotations)
	p, err := wire.ParseProperties(r.Properties)
	added, ok := ToTable(mapOf(annotations))
	if err != nil || !ok {
		return
	}
	for _, f := range added {
		p.Headers = p.Headers.Set(f.Name, f.Value)
	}
	if b := p.Append(nil); len(b) <= MaxHeadersLen && wire.CheckValues(added.Encode()) == nil {
		r.Properties = b
	}
}

// fitHeaders reports whether the values of an encoded map are sure to keep their types as headers.
func fitHeaders(annotations []byte) bool {
	for it := mapOf(annotations).Items(); it.Len() > 0; {
		switch it.Next(); it.Next().Kind() {
		case wire10.Bool, wire10.Int, wire10.Long, wire10.String:
		default:
			return false
		}
	}
	return true
}

// PlainEnvelope returns the envelope that Wrap leaves out for a body of that size.
func PlainEnvelope(size int) []byte {
	return (&envelope{head: wire10.AppendDataHead(nil, size)}).append(nil)
}

// AnnotateEnvelope is Annotate for an envelope alone. It returns one of another kind as it is.
func AnnotateEnvelope(b, annotations []byte) []byte {
	var e envelope
	if !e.split(b) {
		return b
	}
	e.annotations = MergeAnnotations(e.annotations, annotations)
	return e.append(nil)
}

// ToTable converts a map, or null. It returns false if a table cannot express it.
func ToTable(v wire10.Value) (wire.Table, bool) {
	if v.Kind() != wire10.Map {
		return nil, v.Kind() == wire10.Null
	}
	c := from10{limit: MaxHeadersLen}
	t, err := wire.ParseTable(c.appendItems(nil, v, 1))
	return t, err == nil && !c.inexpressible
}

// AppendTable appends the content of a well-formed table as a map with string keys.
func AppendTable(b, table []byte) []byte {
	return appendTable(b, table, false)
}

// QueueAddress returns the address of a queue.
func QueueAddress(name string) string { return string(appendAddress(nil, []byte(name))) }
