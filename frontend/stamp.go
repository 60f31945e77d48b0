package frontend

import (
	"bytes"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
)

// Stamp says whether a value is written into each published message. Other values mean no.
type Stamp string

// The ways to stamp.
const (
	StampMissing Stamp = "missing" // unless the publisher has set it
	StampAlways  Stamp = "always"
)

func (s Stamp) applies(present bool) bool { return s == StampAlways || s == StampMissing && !present }

// Stamps does what RabbitMQ's incoming message interceptors do.
type Stamps struct {
	Time, Node, MQTTClientID Stamp
	NodeName                 string
}

// stamper stamps the messages of one Publisher. It reuses a result within a millisecond.
type stamper struct {
	Stamps
	clientID string

	at                   int64 // Unix milliseconds
	in, out, annotations []byte
}

// newStamper returns nil if there is nothing to stamp.
func (c *Conn) newStamper() *stamper {
	s := c.Rules().Stamps
	if c.clientID == "" {
		s.MQTTClientID = ""
	}
	if !s.Time.applies(false) && !s.Node.applies(false) && !s.MQTTClientID.applies(false) {
		return nil
	}
	return &stamper{Stamps: s, clientID: c.clientID}
}

// Stamps reports whether p stamps its messages.
func (p *Publisher) Stamps() bool { return p.stamper != nil }

// stamp returns the properties and the envelope of a message with the stamps. It leaves malformed
// properties for the caller to refuse.
func (s *stamper) stamp(properties, envelope []byte) (_, _ []byte) {
	if now := time.Now().UnixMilli(); now != s.at || !bytes.Equal(properties, s.in) {
		var view wire.PropertyView
		if wire.ScanProperties(properties, &view) != nil || wire.CheckValues(view.Headers) != nil {
			return properties, envelope
		}
		p, err := wire.ParseProperties(properties)
		if err != nil {
			return properties, envelope
		}
		s.at, s.in = now, append(s.in[:0], properties...)
		s.edit(&p)
		s.out = p.Append(s.out[:0])
	}
	return s.out, convert.AnnotateEnvelope(envelope, s.annotations)
}

// edit stamps p, and sets the annotations that say the same in AMQP 1.0.
func (s *stamper) edit(p *wire.Properties) {
	set := func(how Stamp, header string, v wire.Value) bool {
		_, present := p.Headers.Get(header)
		if how.applies(present) {
			// A name may be repeated, and many clients would read the publisher's last value.
			p.Headers = slices.DeleteFunc(p.Headers, func(f wire.Field) bool { return f.Name == header }).Set(header, v)
		}
		return how.applies(present)
	}
	if s.Time.applies(p.Has(wire.FlagTimestamp)) {
		p.Timestamp = uint64(s.at / 1000)
	}
	b, start := wire10.Begin(s.annotations[:0])
	if set(s.Time, "timestamp_in_ms", wire.Int64(s.at)) {
		b = wire10.AppendTimestamp(wire10.AppendSymbol(b, "x-opt-rabbitmq-received-time"), s.at)
	}
	if set(s.Node, "x-routed-by", wire.String(s.NodeName)) {
		b = wire10.AppendString(wire10.AppendSymbol(b, "x-routed-by"), s.NodeName)
	}
	s.annotations = wire10.EndMap(b, start)
	set(s.MQTTClientID, "x-opt-mqtt-client-id", wire.String(s.clientID))
}
