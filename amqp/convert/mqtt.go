package convert

import (
	"bytes"
	"encoding/binary"
	"strconv"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
)

// The envelope of a record from MQTT is, big endian:
//
//	0  uint8  MQTTKind
//	1  uint8  QoS<<1 + retain
//	2  uint64 origin
//	10 uint16 length of the topic
//	12 topic, properties
//
// The properties are those that subscribers get unchanged, in the publisher's order. The expiry is
// the record's deadline.
const (
	// MQTTKind is the first byte of the envelope of a record from MQTT.
	MQTTKind    = 5
	mqttHeadLen = 12

	headerReplyTopic = "x-reply-to-topic"
	exchangePrefix   = "/exchanges/"
	// encodedContentType marks a payload that consists of AMQP 1.0 sections.
	encodedContentType = "message/vnd.rabbitmq.amqp"
	// maxUserHeaders bounds the user properties that become headers, and so the search for repeats.
	maxUserHeaders = 256
	// maxExpiry is the longest time to live of any message: ten years in seconds.
	maxExpiry = 315_360_000
)

// MQTTMessage is a record as MQTT subscribers see it.
type MQTTMessage struct {
	wiremqtt.Message
	// Origin stands for the publisher's client id. It is 0 for other protocols.
	Origin uint64
	// Arrived and Deadline are the record's. Properties has no expiry interval.
	Arrived, Deadline int64
}

// splitMQTT returns a nil topic unless e is an envelope of MQTT.
func splitMQTT(e []byte) (topic []byte, properties wiremqtt.Properties) {
	if len(e) <= mqttHeadLen || e[0] != MQTTKind {
		return nil, nil
	}
	end := min(mqttHeadLen+int(binary.BigEndian.Uint16(e[10:])), len(e))
	return e[mqttHeadLen:end:end], e[end:]
}

// MQTTQoS returns the QoS of any record. Persistent messages of other protocols have QoS 1.
func MQTTQoS(r *block.Record) uint8 {
	if len(r.Envelope) > mqttHeadLen && r.Envelope[0] == MQTTKind {
		return r.Envelope[1] >> 1
	}
	return uint8(r.Flags & block.Persistent)
}

// FromMQTT converts a checked message. It sets the RoutingKey, Envelope and Properties of r, which
// it appends to buf, and the Body, the Flags, and the Deadline from r.Arrived. A topic that is too
// long for the routing key is cut there.
func (t TopicRules) FromMQTT(buf []byte, m *wiremqtt.Message, origin uint64, r *block.Record) []byte {
	key := len(buf)
	buf = t.appendRecordKey(buf, m.Topic)
	envelope, flags := len(buf), m.QoS<<1
	if m.Retain {
		flags |= 1
	}
	buf = binary.BigEndian.AppendUint64(append(buf, MQTTKind, flags), origin)
	buf = append(binary.BigEndian.AppendUint16(buf, uint16(len(m.Topic))), m.Topic...)
	c := fromMQTT{ttl: -1, arrived: r.Arrived, rules: t}
	for p := range m.Properties.All {
		switch p.ID {
		case wiremqtt.TopicAlias, wiremqtt.WillDelay:
			continue
		case wiremqtt.MessageExpiry:
			c.ttl = 1000 * int64(min(p.Number, maxExpiry))
			continue
		case wiremqtt.ContentType:
			c.contentType = p.Data
		case wiremqtt.CorrelationData:
			c.correlation = p.Data
		case wiremqtt.ResponseTopic:
			c.response = p.Data
		}
		buf = wiremqtt.Properties(buf).Add(p)
	}
	properties := len(buf)
	buf = c.appendProperties(buf, m)
	r.RoutingKey, r.Envelope, r.Properties = buf[key:envelope:envelope], buf[envelope:properties:properties], buf[properties:len(buf):len(buf)]
	r.Body, r.Flags, r.Deadline = m.Payload, block.Flags(min(m.QoS, 1))*block.Persistent, 0
	if c.ttl >= 0 {
		r.Deadline = r.Arrived + c.ttl
	}
	return buf
}

// fromMQTT holds the properties that have a counterpart in 0-9-1.
type fromMQTT struct {
	contentType, correlation, response []byte // nil if absent
	ttl                                int64  // milliseconds, -1 for none
	arrived                            int64  // Unix milliseconds
	rules                              TopicRules
}

func isShortText(b []byte) bool { return b != nil && len(b) <= maxShortLen && wiremqtt.ValidString(b) }

func (c *fromMQTT) appendProperties(b []byte, m *wiremqtt.Message) []byte {
	start, flags := len(b), wire.FlagDeliveryMode
	if b = append(b, 0, 0); isShortText(c.contentType) {
		b, flags = append(append(b, byte(len(c.contentType))), c.contentType...), flags|wire.FlagContentType
	}
	if at := len(b); len(m.Properties) > 0 {
		if with := c.appendHeaders(append(b, 0, 0, 0, 0), m.Properties); len(with) > at+4 {
			b, flags = endLong(with, at), flags|wire.FlagHeaders
		}
	}
	if b = append(b, 1+min(m.QoS, 1)); isShortText(c.correlation) {
		b, flags = append(append(b, byte(len(c.correlation))), c.correlation...), flags|wire.FlagCorrelationID
	}
	if c.ttl >= 0 {
		b, flags = endShort(strconv.AppendInt(append(b, 0), c.ttl, 10), len(b)), flags|wire.FlagExpiration
		if c.rules.LikeRabbitMQ {
			b = binary.BigEndian.AppendUint64(b, uint64(c.arrived/1000))
			flags |= wire.FlagTimestamp
		}
	}
	binary.BigEndian.PutUint16(b[start:], uint16(flags))
	return b
}

// appendHeaders appends the content of a table, up to MaxHeadersLen. Of repeated names the first
// counts. CC and BCC are left out: they would have to be arrays of routing keys.
func (c *fromMQTT) appendHeaders(b []byte, properties wiremqtt.Properties) []byte {
	start, users := len(b), 0
	add := func(name, value []byte) {
		if len(name) > maxShortLen || len(b)-start+len(name)+len(value)+6 > MaxHeadersLen || hasField(b[start:], name) {
			return
		}
		b = append(append(append(b, byte(len(name))), name...), byte(wire.KindString))
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(value))), value...)
	}
	if c.response != nil {
		add([]byte(headerReplyTopic), nil) // the first header always fits
		b = endLong(c.rules.AppendKey(b, c.response), len(b)-4)
	}
	if c.correlation != nil && !isShortText(c.correlation) {
		add([]byte(fields[wire10.CorrelationID].header), c.correlation)
	}
	for p := range properties.All {
		if p.ID == wiremqtt.UserProperty && users < maxUserHeaders && string(p.Name) != headerCC && string(p.Name) != "BCC" {
			add(p.Name, p.Data)
			users++
		}
	}
	return b
}

func hasField(table, name []byte) (found bool) {
	for len(table) > 0 && !found {
		other, _, rest := wire.CutField(table)
		table, found = rest, bytes.Equal(name, other)
	}
	return found
}

// ToMQTT converts a record of any protocol. m points into r and into what is appended to buf, which
// is nothing for a record that is as an MQTT client published it.
func (t TopicRules) ToMQTT(buf []byte, r *block.Record, m *MQTTMessage) []byte {
	m.Payload, m.QoS, m.Arrived, m.Deadline = r.Body, MQTTQoS(r), r.Arrived, r.Deadline
	if m.Topic = PublishedTopic(r.RoutingKey, r.Envelope); m.Topic == nil {
		start := len(buf)
		buf = t.appendClientTopic(buf, r.RoutingKey)
		m.Topic = buf[start:len(buf):len(buf)]
	}
	if topic, properties := splitMQTT(r.Envelope); topic != nil {
		m.Properties, m.Retain, m.Origin = properties, r.Envelope[1]&1 != 0, binary.BigEndian.Uint64(r.Envelope[2:])
		return buf
	}
	start := len(buf)
	buf = m.appendProperties(buf, r, t)
	m.Properties, m.Retain, m.Origin = buf[start:len(buf):len(buf)], false, 0
	return buf
}

// appendProperties translates the properties of r, and unwraps a string or binary value of 1.0.
func (m *MQTTMessage) appendProperties(b wiremqtt.Properties, r *block.Record, t TopicRules) []byte {
	var p wire.PropertyView
	if wire.ScanProperties(r.Properties, &p) != nil { // validated at publish; the body still counts
		return b
	}
	if string(p.Type) == encodedType && isBody(r.Body) {
		v, rest, _ := wire10.Parse(r.Body)
		switch unwrap := len(rest) == 0 && !t.LikeRabbitMQ; {
		case unwrap && v.IsText():
			b, m.Payload = b.AddNumber(wiremqtt.PayloadFormat, 1), v.Bytes()
		case unwrap && v.Kind() == wire10.Binary:
			m.Payload = v.Bytes()
		default:
			b, p.ContentType = b.AddData(wiremqtt.ContentType, []byte(encodedContentType)), nil
		}
	}
	if isShortText(p.ContentType) {
		b = b.AddData(wiremqtt.ContentType, p.ContentType)
	}
	var address, scratch [maxShortLen]byte
	correlation, response := p.CorrelationID, appendReplyKey(address[:0], p.ReplyTo, r.Exchange)
	for table := p.Headers; len(table) > 0; {
		name, v, rest := wire.CutField(table)
		table = rest
		switch text, ok := t.userText(scratch[:0], v); {
		case !ok || len(text) > wiremqtt.MaxString:
		case string(name) == annotationCount: // a repeated PUBLISH is the same as the first
		case v.Kind == wire.KindString && string(name) == headerReplyTopic:
			response = v.Data
		case correlation == nil && string(name) == fields[wire10.CorrelationID].header:
			correlation = v.Data
		case wiremqtt.ValidString(name) && wiremqtt.ValidString(text):
			b = b.Add(wiremqtt.Property{ID: wiremqtt.UserProperty, Name: name, Data: text})
		}
	}
	if correlation != nil {
		b = b.AddData(wiremqtt.CorrelationData, correlation)
	}
	if len(response) > 0 {
		b = b.AddData(wiremqtt.ResponseTopic, t.appendClientTopic(scratch[:0], response))
	}
	return b
}

// appendReplyKey appends the routing key of a 1.0 address, if that belongs to the message's exchange
// or to the usual one of MQTT.
func appendReplyKey(b, address, exchange []byte) []byte {
	rest, ok := bytes.CutPrefix(address, []byte(exchangePrefix))
	name, key, _ := bytes.Cut(rest, []byte("/"))
	if name = appendUnescaped(b, name)[len(b):]; !ok || !bytes.Equal(name, exchange) && string(name) != "amq.topic" {
		return b
	}
	return appendUnescaped(b, key)
}

// userText is textOf for a subscriber.
func (t TopicRules) userText(b []byte, v wire.RawValue) (text []byte, ok bool) {
	if t.LikeRabbitMQ && (v.Kind == wire.KindFloat || v.Kind == wire.KindDouble) {
		return strconv.AppendFloat(b, v.Value().Float, 'e', 20, 64), true
	}
	return textOf(b, v)
}

// textOf returns a header's value as text, in v or appended to b. Tables, arrays and decimals have
// none.
func textOf(b []byte, v wire.RawValue) (text []byte, ok bool) {
	switch v.Kind {
	case wire.KindString, wire.KindBinary, wire.KindVoid:
		return v.Data, true
	case wire.KindBool:
		return strconv.AppendBool(b, v.Data[0] != 0), true
	case wire.KindFloat, wire.KindDouble:
		return strconv.AppendFloat(b, v.Value().Float, 'g', -1, 8*len(v.Data)), true
	case wire.KindTimestamp:
		return strconv.AppendUint(b, binary.BigEndian.Uint64(v.Data), 10), true
	}
	n, ok := v.Int()
	return strconv.AppendInt(b, n, 10), ok
}
