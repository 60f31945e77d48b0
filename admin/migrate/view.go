package migrate

import (
	"hash/maphash"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/link"
)

// view is the first reading of a message that may have more than it has shown. It keeps no body.
type view struct {
	fingerprint, tag uint64
	failures         uint32
	amqp10           bool
	properties       []byte
}

var fingerprintSeed = maphash.MakeSeed()

func fingerprint(m *link.Message) uint64 {
	return maphash.Comparable(fingerprintSeed, [3]uint64{maphash.String(fingerprintSeed, m.Exchange),
		maphash.String(fingerprintSeed, m.RoutingKey), maphash.Bytes(fingerprintSeed, m.Body)})
}

func viewOf(m *link.Message, amqp10 bool) view {
	return view{fingerprint(m), m.Tag, m.Failures, amqp10, slices.Clone(m.Properties)}
}

// findView returns the index of the first view of m, or -1. A whole message takes nothing from its
// view, so it need not agree with it in every field.
func findView(views []view, m *link.Message, whole bool) int {
	if !m.Redelivered {
		return -1
	}
	sum := fingerprint(m)
	return slices.IndexFunc(views, func(v view) bool { return v.fingerprint == sum && (whole || alike(v.properties, m.Properties)) })
}

// complete gives m the form that 0-9-1 shows, after neither protocol has shown more than the other.
// That changes no field's value, because findView has compared them all.
func (v *view) complete(m *link.Message) {
	if !v.amqp10 {
		m.Properties, m.Envelope = v.properties, nil
	}
}

// alike reports whether two readings agree in all properties and headers.
func alike(first, second []byte) bool {
	plain := func(encoded []byte) ([]byte, wire.Table) {
		p := propertiesOf(encoded)
		unifyRequest(&p)
		headers := slices.DeleteFunc(p.Headers, func(f wire.Field) bool { return ofOneReading(f.Name) })
		p.Flags, p.Headers, p.DeliveryMode = 0, nil, max(p.DeliveryMode, 1) // AMQP 1.0 has no absent mode
		return p.Append(nil), headers
	}
	a, headersA := plain(first)
	b, headersB := plain(second)
	return slices.Equal(a, b) && sameValue(wire.TableValue(headersA), wire.TableValue(headersB))
}

// unifyRequest moves the fields of a request of MQTT 5, which the two protocols show in different
// places, into headers.
func unifyRequest(p *wire.Properties) {
	if p.CorrelationID != "" {
		p.Headers, p.CorrelationID = append(p.Headers, wire.Field{Name: "x-correlation-id", Value: wire.String(p.CorrelationID)}), ""
	}
	if kind, target, key := parseTarget(p.ReplyTo); kind == "exchanges" && target == "amq.topic" {
		p.Headers, p.ReplyTo = append(p.Headers, wire.Field{Name: "x-reply-to-topic", Value: wire.String(key)}), ""
	}
}

// ofOneReading reports whether RabbitMQ changes a header between two readings, or shows it over only one
// protocol. No publisher of AMQP sets these.
func ofOneReading(header string) bool {
	switch header {
	case headerFailures, headerReturns, "timestamp_in_ms", "x-opt-rabbitmq-received-time":
		return true
	}
	return strings.HasPrefix(header, "x-mqtt-")
}

// sameValue ignores the order of fields, and that RabbitMQ turns strings into binaries and back.
func sameValue(a, b wire.Value) bool {
	text := func(v wire.Value) bool { return v.Kind == wire.KindString || v.Kind == wire.KindBinary }
	if a.Kind != b.Kind && !(text(a) && text(b)) {
		return false
	}
	missing := func(f wire.Field) bool {
		other, ok := b.Table.Get(f.Name)
		return !ok || !sameValue(f.Value, other)
	}
	return a.Int == b.Int && a.Float == b.Float && a.Str == b.Str && slices.EqualFunc(a.Array, b.Array, sameValue) &&
		len(a.Table) == len(b.Table) && !slices.ContainsFunc(a.Table, missing)
}
