package convert

import (
	"encoding/binary"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
)

// MaxHeadersLen bounds the headers that [FromAMQP10] produces, in bytes. Properties travel in one
// frame; the bound leaves room for the other properties in a frame of the default size.
const MaxHeadersLen = 120 << 10

const maxShortLen = math.MaxUint8 // of a 0-9-1 short string

// FromAMQP10 converts an encoded message. It appends the 0-9-1 properties to buf and returns the
// extended buffer. It sets the Properties of r, which point into that buffer, the Body, which
// points into message, the Priority and the Persistent flag. It sets Exchange and RoutingKey only
// if annotations name them.
//
// Bytes that are not a message become a body without properties. If the headers cannot be expressed
// in 0-9-1 (beyond [MaxHeadersLen], nested too deep, or a name that is no short string), they are
// left out and the body is the whole encoded message, with the type "amqp-1.0".
func FromAMQP10(buf, message []byte, r *block.Record) []byte {
	start := len(buf)
	r.Flags, r.Priority = r.Flags&^block.Persistent, 0
	if data, ok := wire10.OnlyData(message); ok {
		buf, r.Body = append(buf, 0, 0), data
	} else {
		buf = fromSections(buf, message, r)
	}
	r.Properties = buf[start:len(buf):len(buf)]
	return buf
}

// from10 is the state of one conversion to 0-9-1.
type from10 struct {
	wire10.Message
	properties      [wire10.PropertyCount]wire10.Value
	kind, clusterID []byte // from annotations; nil if absent
	flags           wire.PropertyFlag
	limit           int  // length of the buffer at which the headers reach MaxHeadersLen
	inexpressible   bool // the headers must be left out
}

func fromSections(b, message []byte, r *block.Record) []byte {
	var c from10
	if wire10.ParseMessage(message, &c.Message) != nil {
		r.Body = message
		return append(b, 0, 0)
	}
	return c.convert(b, message, r)
}

func (c *from10) convert(b, message []byte, r *block.Record) []byte {
	start := len(b)
	b, r.Body = append(b, 0, 0), message
	for i, it := 0, c.Properties.Items(); i < len(fields) && it.Len() > 0; i++ {
		if c.properties[i] = it.Next(); fitsProperty(i, c.properties[i]) {
			c.flags |= fields[i].flag
		}
	}
	// RabbitMQ's Go client sends the sequence 0 with every message that has properties.
	if c.properties[wire10.GroupSequence].Uint() == 0 {
		c.properties[wire10.GroupSequence] = wire10.Value{}
	}
	b = c.appendProperties(b, wire10.ContentType, wire10.ContentEncoding)
	b = c.appendHeaders(b, r)
	header := c.Header.Items()
	durable, priority, ttl := header.Next(), header.Next(), header.Next()
	if durable.Bool() {
		b, c.flags, r.Flags = append(b, 2), c.flags|wire.FlagDeliveryMode, r.Flags|block.Persistent
	} else if c.Header.Kind() != wire10.Null {
		b, c.flags = append(b, 1), c.flags|wire.FlagDeliveryMode
	}
	if priority.Kind() == wire10.Ubyte {
		r.Priority = uint8(priority.Uint())
		b, c.flags = append(b, r.Priority), c.flags|wire.FlagPriority
	}
	b = c.appendProperties(b, wire10.CorrelationID, wire10.ReplyTo)
	if ttl.Kind() == wire10.Uint {
		b, c.flags = appendShort(b, ttl), c.flags|wire.FlagExpiration
	}
	b = c.appendProperties(b, wire10.MessageID, wire10.CreationTime)
	switch {
	case c.inexpressible:
		b = c.appendOptional(b, wire.FlagType, []byte(encodedType))
	case c.Data == nil && c.Body != nil:
		b, r.Body = c.appendOptional(b, wire.FlagType, []byte(encodedType)), c.Body
	default:
		b, r.Body = c.appendOptional(b, wire.FlagType, c.kind), c.Data
	}
	b = c.appendProperties(b, wire10.UserID, wire10.GroupID)
	b = c.appendOptional(b, wire.FlagClusterID, c.clusterID)
	binary.BigEndian.PutUint16(b[start:], uint16(c.flags))
	return b
}

// fitsProperty reports whether the 0-9-1 counterpart of a 1.0 property can hold v.
func fitsProperty(field int, v wire10.Value) bool {
	switch kind := v.Kind(); {
	case field == wire10.CreationTime:
		return kind == wire10.Timestamp && v.Int() >= 0
	case field == wire10.UserID && kind == wire10.Binary:
		return len(v.Bytes()) <= maxShortLen
	case field == wire10.ReplyTo:
		var name [maxShortLen]byte
		return v.IsText() && len(appendQueueName(name[:0], v.Bytes())) <= maxShortLen
	}
	return isShort(v)
}

// isShort reports whether appendShort accepts v.
func isShort(v wire10.Value) bool {
	k := v.Kind()
	return v.IsText() && len(v.Bytes()) <= maxShortLen || k == wire10.UUID || k >= wire10.Ubyte && k <= wire10.Long
}

// appendShort appends v as a short string.
func appendShort(b []byte, v wire10.Value) []byte {
	return endShort(appendText(append(b, 0), v), len(b))
}

func appendText(b []byte, v wire10.Value) []byte {
	switch k := v.Kind(); {
	case k == wire10.UUID:
		return appendURN(b, v.Bytes())
	case k == wire10.Char:
		return utf8.AppendRune(b, rune(v.Uint()))
	case k <= wire10.Ulong:
		return strconv.AppendUint(b, v.Uint(), 10)
	case k <= wire10.Long:
		return strconv.AppendInt(b, v.Int(), 10)
	}
	return append(b, v.Bytes()...)
}

// endShort stores in b[at] the number of bytes that follow.
func endShort(b []byte, at int) []byte {
	b[at] = byte(len(b) - at - 1)
	return b
}

// endLong stores in the four bytes from b[at] the number of bytes that follow.
func endLong(b []byte, at int) []byte {
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-4))
	return b
}

func appendName(b []byte, name string) []byte { return append(append(b, byte(len(name))), name...) }

func (c *from10) appendOptional(b []byte, flag wire.PropertyFlag, text []byte) []byte {
	if text == nil {
		return b
	}
	c.flags |= flag
	return append(append(b, byte(len(text))), text...)
}

// appendProperties appends those of the listed 1.0 properties that are present and fit.
func (c *from10) appendProperties(b []byte, list ...int) []byte {
	for _, i := range list {
		switch v := &c.properties[i]; {
		case c.flags&fields[i].flag == 0:
		case i == wire10.CreationTime:
			b = binary.BigEndian.AppendUint64(b, uint64(v.Int()/1000))
		case i == wire10.ReplyTo:
			b = endShort(appendQueueName(append(b, 0), v.Bytes()), len(b))
		default:
			b = appendShort(b, *v)
		}
	}
	return b
}

func (c *from10) appendHeaders(b []byte, r *block.Record) []byte {
	start := len(b)
	c.limit = start + MaxHeadersLen
	b = c.appendAnnotations(append(b, 0, 0, 0, 0), r)
	b = c.appendItems(b, c.ApplicationProperties, 1)
	for i := range c.properties {
		if v := &c.properties[i]; v.Kind() != wire10.Null && c.flags&fields[i].flag == 0 {
			b = c.appendValue(appendName(b, fields[i].header), *v, 1)
		}
	}
	if c.Footer.Kind() != wire10.Null {
		b = c.appendValue(appendName(b, headerFooter), c.Footer, 1)
	}
	c.inexpressible = c.inexpressible || len(b) > c.limit
	if c.inexpressible || len(b) == start+4 {
		return b[:start]
	}
	c.flags |= wire.FlagHeaders
	return endLong(b, start)
}

// appendAnnotations appends the annotations as headers, except those that stand for other parts of
// a 0-9-1 message.
func (c *from10) appendAnnotations(b []byte, r *block.Record) []byte {
	for it := c.Annotations.Items(); it.Len() > 0 && !c.inexpressible; {
		key, v := it.Next(), it.Next()
		short := (v.IsText() || v.Kind() == wire10.Binary) && len(v.Bytes()) <= maxShortLen
		switch name := key.Bytes(); {
		case short && string(name) == annotationExchange:
			r.Exchange = v.Bytes()
		case short && string(name) == annotationRoutingKey:
			r.RoutingKey = v.Bytes()
		case short && string(name) == annotationType && c.Data != nil:
			c.kind = v.Bytes()
		case short && string(name) == annotationClusterID:
			c.clusterID = v.Bytes()
		case v.Kind() == wire10.Map && string(name) == annotationHeaders:
			b = c.appendItems(b, v, 1)
		case v.Kind() == wire10.List && string(name) == annotationCC:
			b = c.appendValue(appendName(b, headerCC), v, 1)
		default:
			b = c.appendValue(c.appendKey(b, key), v, 1)
		}
	}
	return b
}

func (c *from10) appendKey(b []byte, key wire10.Value) []byte {
	if !isShort(key) {
		c.inexpressible = true
		return b
	}
	return appendShort(b, key)
}

// appendItems appends a map as the content of a table, or a list or array as that of an array.
func (c *from10) appendItems(b []byte, v wire10.Value, depth int) []byte {
	c.inexpressible = c.inexpressible || depth > wire.MaxDepth
	for it := v.Items(); it.Len() > 0 && !c.inexpressible; {
		if v.Kind() == wire10.Map {
			b = c.appendKey(b, it.Next())
		}
		b = c.appendValue(b, it.Next(), depth)
	}
	return b
}

// appendValue appends v as a table value. What 0-9-1 has no type for becomes text: a symbol, a
// char, a UUID, and a ulong beyond the range of a long.
func (c *from10) appendValue(b []byte, v wire10.Value, depth int) []byte {
	if len(b)+len(v.Bytes()) > c.limit {
		c.inexpressible = true
		return b
	}
	be, integer := binary.BigEndian, v.Uint()|uint64(v.Int())
	begin := func(kind wire.Kind) []byte { return append(b, byte(kind), 0, 0, 0, 0) }
	switch v.Kind() {
	case wire10.Null:
		return append(b, byte(wire.KindVoid))
	case wire10.Bool:
		if v.Bool() {
			integer = 1
		}
		return append(b, byte(wire.KindBool), byte(integer))
	case wire10.Byte:
		return append(b, byte(wire.KindInt8), byte(integer))
	case wire10.Ubyte:
		return append(b, byte(wire.KindUint8), byte(integer))
	case wire10.Short:
		return be.AppendUint16(append(b, byte(wire.KindInt16)), uint16(integer))
	case wire10.Ushort:
		return be.AppendUint16(append(b, byte(wire.KindUint16)), uint16(integer))
	case wire10.Int:
		return be.AppendUint32(append(b, byte(wire.KindInt32)), uint32(integer))
	case wire10.Uint:
		return be.AppendUint32(append(b, byte(wire.KindUint32)), uint32(integer))
	case wire10.Long, wire10.Ulong:
		if v.Uint() <= math.MaxInt64 {
			return be.AppendUint64(append(b, byte(wire.KindInt64)), integer)
		}
	case wire10.Float:
		return be.AppendUint32(append(b, byte(wire.KindFloat)), math.Float32bits(float32(v.Float())))
	case wire10.Double:
		return be.AppendUint64(append(b, byte(wire.KindDouble)), math.Float64bits(v.Float()))
	case wire10.Timestamp:
		return be.AppendUint64(append(b, byte(wire.KindTimestamp)), uint64(v.Int()/1000))
	case wire10.Binary, wire10.Decimal:
		return endLong(append(begin(wire.KindBinary), v.Bytes()...), len(b)+1)
	case wire10.Map:
		return endLong(c.appendItems(begin(wire.KindTable), v, depth+1), len(b)+1)
	case wire10.List, wire10.Array:
		return endLong(c.appendItems(begin(wire.KindArray), v, depth+1), len(b)+1)
	}
	return endLong(appendText(begin(wire.KindString), v), len(b)+1)
}
