package convert

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
)

// AppendAMQP10 appends r, which has 0-9-1 properties, as an encoded AMQP 1.0 message. The body
// becomes one data section, unless it consists of body sections and has the type "amqp-1.0".
// A record from [Wrap] gets its original bare message.
func AppendAMQP10(dst []byte, r *block.Record) []byte {
	dst, rest := AppendDelivery(dst, r, nil)
	return append(append(dst, rest.Body...), rest.Foot...)
}

func isBody(b []byte) bool {
	var m wire10.Message
	return wire10.ParseMessage(b, &m) == nil && len(m.Body) == len(b)
}

func appendHeader(b []byte, r *block.Record, p *wire.PropertyView, d *Delivery) []byte {
	if d == nil && !p.Has(wire.FlagDeliveryMode|wire.FlagPriority|wire.FlagExpiration) {
		return b
	}
	b, start := wire10.Begin(wire10.AppendDescriptor(b, wire10.SectionHeader))
	b = wire10.AppendBool(b, p.DeliveryMode == 2)
	if p.Has(wire.FlagPriority) {
		b = wire10.AppendUbyte(b, p.Priority)
	} else {
		b = wire10.AppendNull(b)
	}
	b = wire10.AppendNull(b)
	if len(p.Expiration) > 0 {
		if ms, err := strconv.ParseUint(string(p.Expiration), 10, 64); err == nil {
			b = wire10.AppendUint(b[:len(b)-1], uint32(min(ms, math.MaxUint32)))
		}
	}
	if d != nil {
		first := !d.Redelivered && (len(p.Headers) == 0 || !hasField(p.Headers, []byte(headerDeath)))
		first = first || (d.LikeRabbitMQ && d.FromStream) // also for a dead letter
		b = wire10.AppendUint(wire10.AppendBool(b, first), d.count(r))
	}
	return wire10.EndFields(b, start)
}

// Places of a header in a 1.0 message. A lower number is the position of a property.
const (
	inAnnotations = wire10.PropertyCount + iota
	inApplicationProperties
	inHeadersAnnotation
)

func placeOf(name []byte, v wire.RawValue, p *wire.PropertyView) int {
	switch string(name) {
	case headerCC:
		if v.Kind == wire.KindArray {
			return inAnnotations
		}
	case annotationExchange, annotationRoutingKey, annotationType, annotationCC, annotationClusterID, annotationHeaders:
		return inHeadersAnnotation // a header must not pass for an annotation of the broker
	}
	if bytes.HasPrefix(name, []byte("x-")) && isASCII(name) {
		for i := range fields {
			if string(name) == fields[i].header && !p.Has(fields[i].flag) && restores(i, v) {
				return i
			}
		}
		return inAnnotations
	}
	if v.Kind == wire.KindTable || v.Kind == wire.KindArray {
		return inHeadersAnnotation
	}
	return inApplicationProperties
}

// restores reports whether v is a value that FromAMQP10 puts into the header of a property. The
// user id is never restored, because the broker verifies the property but not the header.
func restores(field int, v wire.RawValue) bool {
	switch f := &fields[field]; v.Kind {
	case wire.KindString:
		text := f.kind == wire10.Null || f.kind == wire10.String || f.kind == wire10.Symbol
		return text && (f.flag == 0 || len(v.Data) > maxShortLen)
	case wire.KindBinary:
		return f.kind == wire10.Null
	case wire.KindTimestamp:
		return f.kind == wire10.Timestamp
	default:
		return v.Kind == wire.KindUint32 && f.kind == wire10.Uint
	}
}

// appendMap appends a map of the headers of one place. If there are none, it returns b[:before].
func appendMap(b []byte, before int, p *wire.PropertyView, place int) []byte {
	b, start := wire10.Begin(b)
	if b = appendHeadersOf(b, p, place, nil); len(b) == start {
		return b[:before]
	}
	return wire10.EndMap(b, start)
}

func appendHeadersOf(b []byte, p *wire.PropertyView, place int, skip func(name []byte) bool) []byte {
	for table := p.Headers; len(table) > 0; {
		name, v, rest := wire.CutField(table)
		switch table = rest; {
		case skip != nil && skip(name), placeOf(name, v, p) != place:
			continue
		case place != inAnnotations:
			b = wire10.AppendString(b, validUTF8(name))
		case string(name) == headerCC:
			b = wire10.AppendSymbol(b, annotationCC)
		default:
			b = wire10.AppendSymbol(b, name)
		}
		b = appendTableValue(b, v)
	}
	return b
}

// appendProperties appends the section. The response topic of MQTT becomes an address in the
// exchange that the message was published to.
func appendProperties(b []byte, p *wire.PropertyView, r *block.Record) []byte {
	if p.Flags&^wire.FlagDeliveryMode == 0 {
		return b
	}
	values := [wire10.PropertyCount]wire.RawValue{
		wire10.MessageID: {Data: p.MessageID}, wire10.CorrelationID: {Data: p.CorrelationID},
		wire10.ContentType: {Data: p.ContentType}, wire10.ContentEncoding: {Data: p.ContentEncoding},
		wire10.UserID: {Data: p.UserID}, wire10.GroupID: {Data: p.AppID},
	}
	var response []byte
	exchange := r.Exchange
	_, mqtt := splitMQTT(r.Envelope)
	correlation, correlated := mqtt.Get(wiremqtt.CorrelationData)
	for table := p.Headers; len(table) > 0; {
		name, v, rest := wire.CutField(table)
		if place := placeOf(name, v, p); place < len(values) {
			values[place] = v
		} else if v.Kind == wire.KindString && string(name) == headerReplyTopic {
			response = v.Data
		} else if v.Kind == wire.KindString && string(name) == headerFirstExchange {
			exchange = v.Data
		}
		table = rest
	}
	before, present := len(b), false
	b, start := wire10.Begin(wire10.AppendDescriptor(b, wire10.SectionProperties))
	for i := range values {
		switch has := p.Has(fields[i].flag); {
		case correlated && i == wire10.CorrelationID:
			if uuid, ok := parseURN(correlation.Data); ok {
				b = wire10.AppendUUID(b, uuid)
			} else {
				b = wire10.AppendBinary(b, correlation.Data)
			}
		case has && i == wire10.CreationTime:
			b = appendSeconds(b, p.Timestamp)
		case has && i == wire10.ReplyTo:
			var address [len(queuePrefix) + 3*maxShortLen]byte
			b = wire10.AppendString(b, appendAddress(address[:0], p.ReplyTo))
		case has || values[i].Kind == wire.KindString:
			b = appendTextAs(b, fields[i].kind, values[i].Data)
		case values[i].Kind != 0:
			b = appendTableValue(b, values[i])
		case i == wire10.ReplyTo && len(response) > 0 && len(exchange) > 0:
			b = wire10.AppendString(b, appendExchangeAddress(make([]byte, 0, maxShortLen), exchange, response))
		default:
			b = wire10.AppendNull(b)
			continue
		}
		present = true
	}
	if !present {
		return b[:before]
	}
	return wire10.EndFields(b, start)
}

// appendTextAs appends text as a property of the given kind.
func appendTextAs(b []byte, kind wire10.Kind, text []byte) []byte {
	switch kind {
	case wire10.Binary:
		return wire10.AppendBinary(b, text)
	case wire10.Symbol:
		return wire10.AppendSymbol(b, validUTF8(text))
	case wire10.String:
		return wire10.AppendString(b, validUTF8(text))
	}
	if uuid, ok := parseURN(text); ok {
		return wire10.AppendUUID(b, uuid)
	}
	return appendStringOrBinary(b, text)
}

func appendStringOrBinary(b, text []byte) []byte {
	if utf8.Valid(text) {
		return wire10.AppendString(b, text)
	}
	return wire10.AppendBinary(b, text)
}

// validUTF8 replaces invalid bytes where 1.0 allows only text.
func validUTF8(text []byte) []byte {
	if utf8.Valid(text) {
		return text
	}
	return bytes.ToValidUTF8(text, []byte("\uFFFD"))
}

// appendSeconds appends a 0-9-1 timestamp.
func appendSeconds(b []byte, seconds uint64) []byte {
	return wire10.AppendTimestamp(b, milliseconds(seconds))
}

// milliseconds converts a 0-9-1 timestamp, clamped to the range of 1.0.
func milliseconds(seconds uint64) int64 {
	const limit = math.MaxInt64 / 1000
	return max(-limit, min(int64(seconds), limit)) * 1000
}

func appendTableValue(b []byte, v wire.RawValue) []byte {
	switch n, _ := v.Int(); v.Kind {
	case wire.KindString:
		return appendStringOrBinary(b, v.Data)
	case wire.KindBinary:
		return wire10.AppendBinary(b, v.Data)
	case wire.KindBool:
		return wire10.AppendBool(b, v.Data[0] != 0)
	case wire.KindInt8:
		return wire10.AppendByte(b, int8(n))
	case wire.KindUint8:
		return wire10.AppendUbyte(b, uint8(n))
	case wire.KindInt16:
		return wire10.AppendShort(b, int16(n))
	case wire.KindUint16:
		return wire10.AppendUshort(b, uint16(n))
	case wire.KindInt32:
		return wire10.AppendInt(b, int32(n))
	case wire.KindUint32:
		return wire10.AppendUint(b, uint32(n))
	case wire.KindInt64:
		return wire10.AppendLong(b, n)
	case wire.KindFloat:
		return wire10.AppendFloat(b, float32(v.Value().Float))
	case wire.KindDouble:
		return wire10.AppendDouble(b, v.Value().Float)
	case wire.KindTimestamp:
		return appendSeconds(b, binary.BigEndian.Uint64(v.Data))
	case wire.KindDecimal: // as text, because the Go clients cannot decode a 1.0 decimal
		d := v.Value()
		return wire10.AppendString(b, fmt.Sprintf("%de-%d", int32(d.Int), d.Scale))
	case wire.KindTable:
		return appendTable(b, v.Data, true)
	case wire.KindArray:
		b, start := wire10.Begin(b)
		for array := v.Data; len(array) > 0; {
			inner, rest := wire.CutValue(array)
			b, array = appendTableValue(b, inner), rest
		}
		return wire10.EndList(b, start)
	}
	return wire10.AppendNull(b)
}

func isASCII(text []byte) bool { return utf8.Valid(text) && utf8.RuneCount(text) == len(text) }

// appendTable appends a table as a map. With symbols, those names that can be symbols are.
func appendTable(b, table []byte, symbols bool) []byte {
	b, start := wire10.Begin(b)
	for len(table) > 0 {
		name, v, rest := wire.CutField(table)
		if symbols && isASCII(name) {
			b = wire10.AppendSymbol(b, name)
		} else {
			b = wire10.AppendString(b, validUTF8(name))
		}
		b, table = appendTableValue(b, v), rest
	}
	return wire10.EndMap(b, start)
}
