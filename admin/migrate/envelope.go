package migrate

import (
	"bytes"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend/link"
)

// encodedType is the type of a message whose body consists of the sections of AMQP 1.0.
const encodedType = "amqp-1.0"

// annotationDeaths is the header x-death in AMQP 1.0.
const annotationDeaths = "x-opt-deaths"

func propertiesOf(encoded []byte) wire.Properties {
	p, _ := wire.ParseProperties(encoded) // a broker has accepted them
	return p
}

func header(m *link.Message, name string) wire.Value {
	v, _ := propertiesOf(m.Properties).Headers.Get(name)
	return v
}

func hasEncodedBody(m *link.Message) bool { return propertiesOf(m.Properties).Type == encodedType }

func has10(m *link.Message) bool { return len(m.Envelope) > 0 && m.Envelope[0] == convert.EnvelopeKind }

// examine reports whether a message has something that no conversion from AMQP 1.0 yields, and
// whether RabbitMQ can deliver it over AMQP 1.0. If it cannot, it ends the session that asks.
func examine(m *link.Message) (only091, convertible bool) {
	p := propertiesOf(m.Properties)
	if contains(wire.Value{Kind: wire.KindTable, Table: p.Headers}, wire.KindDecimal) ||
		p.Type == encodedType && wire10.ParseMessage(m.Body, new(wire10.Message)) != nil {
		return true, false
	}
	convertible = true
	for _, f := range p.Headers {
		annotation := strings.HasPrefix(f.Name, "x-")
		only091 = only091 || !annotation && f.Value.Kind == wire.KindTable
		convertible = convertible && !(annotation && contains(f.Value, wire.KindVoid))
	}
	return only091 || !convertible || p.Has(wire.FlagClusterID), convertible
}

// contains reports whether v, or a value in it, is of a kind.
func contains(v wire.Value, kind wire.Kind) bool {
	return v.Kind == kind || slices.ContainsFunc(v.Array, func(item wire.Value) bool { return contains(item, kind) }) ||
		slices.ContainsFunc(v.Table, func(f wire.Field) bool { return contains(f.Value, kind) })
}

// inspect reports whether one reading has shown all of a message. Over 0-9-1 it also reports whether
// RabbitMQ can deliver the message over the other protocol.
func inspect(m *link.Message, amqp10 bool) (whole, convertible bool) {
	if !amqp10 {
		return examine(m)
	}
	return only10(m), true
}

// only10 reports whether a message that was read over AMQP 1.0 has something that RabbitMQ makes of no
// message from another protocol.
func only10(m *link.Message) bool {
	if !has10(m) {
		return false
	}
	_, sections, _ := encode10(m)
	var fields [wire10.PropertyCount]wire10.Value
	for i, it := 0, sections.Properties.Items(); i < len(fields); i++ {
		fields[i] = it.Next()
	}
	present := func(i int) bool { return fields[i].Kind() != wire10.Null }
	foreignID := func(i int) bool {
		return fields[i].Kind() == wire10.Ulong || fields[i].Kind() == wire10.Binary || len(fields[i].Bytes()) > block.MaxNameLen
	}
	// A request of MQTT 5 has these two, and no id.
	request := foreignID(wire10.CorrelationID) || bytes.HasPrefix(fields[wire10.ReplyTo].Bytes(), []byte("/exchanges/"))
	if request && (present(wire10.MessageID) || m.Exchange != "amq.topic") {
		return true
	}
	if slices.ContainsFunc([]int{wire10.To, wire10.Subject, wire10.AbsoluteExpiryTime, wire10.GroupSequence, wire10.ReplyToGroupID}, present) {
		return true
	}
	if foreignID(wire10.MessageID) || fields[wire10.CreationTime].Int()%1000 != 0 || sections.Footer.Kind() != wire10.Null {
		return true
	}
	for it := sections.ApplicationProperties.Items(); it.Len() > 0; {
		if key, v := it.Next(), it.Next(); bytes.HasPrefix(key.Bytes(), []byte("x-")) || finerThan091(v) {
			return true
		}
	}
	for it := sections.Annotations.Items(); it.Len() > 0; {
		if key, v := it.Next(), it.Next(); !ofOneReading(string(key.Bytes())) && finerThan091(v) {
			return true
		}
	}
	return link.Needs10(m)
}

// finerThan091 reports whether a value would come back from a header with another type or precision.
func finerThan091(v wire10.Value) bool {
	for it := v.Items(); it.Len() > 0; {
		if v.Kind() == wire10.Map && it.Next().Kind() != wire10.Symbol {
			return true
		}
		if finerThan091(it.Next()) {
			return true
		}
	}
	return v.Kind() == wire10.Symbol || (v.Kind() == wire10.Timestamp && v.Int()%1000 != 0)
}

func recordOf(m *link.Message) *block.Record {
	return &block.Record{Exchange: []byte(m.Exchange), RoutingKey: []byte(m.RoutingKey), Properties: m.Properties, Envelope: m.Envelope, Body: m.Body}
}

// encode10 returns the message that a consumer of AMQP 1.0 gets here.
func encode10(m *link.Message) (encoded []byte, sections wire10.Message, ok bool) {
	encoded = convert.AppendAMQP10(nil, recordOf(m))
	ok = wire10.SplitMessage(encoded, &sections) == nil
	return encoded, sections, ok
}

// restore gives a message that was read in the encoding of AMQP 1.0 what RabbitMQ makes of its own
// annotations for a consumer of 0-9-1.
func restore(m *link.Message) {
	dropAnnotations(m, headerFailures, headerReturns, annotationDeaths)
	if !bytes.Contains(m.Properties, []byte(annotationDeaths)) && !bytes.Contains(m.Properties, []byte("x-basic-")) {
		return
	}
	_ = m.Edit(func(p *wire.Properties) { // convert has made the properties
		if deaths, ok := p.Headers.Get(annotationDeaths); ok {
			p.Headers = without(p.Headers, annotationDeaths).Set("x-death", asDeaths(deaths))
		}
		if restoreLegacy(p) {
			m.Envelope = nil
		}
	})
}

// asDeaths turns the value of annotationDeaths into that of the header x-death.
func asDeaths(deaths wire.Value) wire.Value {
	for i, death := range deaths.Array {
		first, _ := death.Table.Get("first-time")
		entry := without(death.Table, "first-time", "last-time", "ttl").Set("time", first)
		if ttl, ok := death.Table.Get("ttl"); ok {
			entry = entry.Set("original-expiration", wire.String(strconv.FormatInt(ttl.Int, 10)))
		}
		deaths.Array[i] = wire.TableValue(entry)
	}
	return deaths
}

// restoreLegacy moves the headers in which the streams of RabbitMQ 3 store properties of 0-9-1 back, and
// reports whether there were any.
func restoreLegacy(p *wire.Properties) bool {
	before := len(p.Headers)
	p.Headers = slices.DeleteFunc(p.Headers, func(f wire.Field) bool {
		switch text := f.Value.Str[:min(len(f.Value.Str), block.MaxNameLen)]; f.Name {
		case "x-basic-type":
			p.Type = text
		case "x-basic-app-id":
			p.AppID = text
		case "x-basic-expiration":
			p.Expiration = text
		case "x-basic-priority":
			p.Priority = uint8(f.Value.Int)
		case "x-basic-delivery-mode":
			p.DeliveryMode = uint8(f.Value.Int)
		default:
			return false
		}
		return true
	})
	return len(p.Headers) < before
}

// rewrap replaces the envelope of a message from AMQP 1.0. It drops annotations, and sets reply-to
// unless that is empty.
func rewrap(m *link.Message, drop []string, replyTo string) {
	if !has10(m) {
		return
	}
	encoded, sections, ok := encode10(m)
	if !ok {
		return
	}
	b, start := wire10.Begin(wire10.AppendDescriptor(make([]byte, 0, len(encoded)), wire10.SectionAnnotations))
	for it := sections.Annotations.Items(); it.Len() > 0; {
		if key, v := it.Next(), it.Next(); !slices.Contains(drop, string(key.Bytes())) {
			b = wire10.AppendValue(wire10.AppendValue(b, key), v)
		}
	}
	b = wire10.EndMap(b, start)
	bare := encoded[sections.BareStart:]
	if replyTo != "" && sections.Properties.Kind() == wire10.List {
		b, start = wire10.Begin(wire10.AppendDescriptor(b, wire10.SectionProperties))
		for i, it := 0, sections.Properties.Items(); it.Len() > 0; i++ {
			if v := it.Next(); i == wire10.ReplyTo {
				b = wire10.AppendString(b, replyTo)
			} else {
				b = wire10.AppendValue(b, v)
			}
		}
		b = wire10.EndList(b, start)
		_, bare, _ = wire10.Parse(bare) // the properties come first
	}
	var r block.Record
	if b = append(b, bare...); wire10.SplitMessage(b, &sections) == nil {
		convert.Wrap(nil, b, &sections, &r)
		if len(r.Body) != len(m.Body) {
			convert.JoinData(b, &r)
		}
		if len(r.Body) == len(m.Body) {
			m.Envelope = r.Envelope
		}
	}
}

func dropAnnotations(m *link.Message, names ...string) {
	if slices.ContainsFunc(names, func(name string) bool { return bytes.Contains(m.Envelope, []byte(name)) }) {
		rewrap(m, names, "")
	}
}

func redirect10(m *link.Message, queue string) { rewrap(m, nil, convert.QueueAddress(queue)) }

// annotate shows headers that the migration has added to consumers of AMQP 1.0 too.
func annotate(m *link.Message, headers wire.Table) {
	if has10(m) {
		r := recordOf(m)
		convert.Annotate(r, wire10.AppendValue(nil, link.SymbolMap(headers)))
		m.Envelope = r.Envelope
	}
}

// address10 returns the address at RabbitMQ for an addressed message that must go there over AMQP 1.0,
// and otherwise "".
func (c *forwarder) address10(m *link.Message) string {
	switch {
	case c.from == there || !has10(m) || !native10(c.r.spec.Version):
		return ""
	case m.Exchange == "":
		return convert.QueueAddress(c.destination.Queue)
	}
	return "/exchanges/" + m.Exchange + "/" + strings.ReplaceAll(url.QueryEscape(m.RoutingKey), "+", "%20")
}
