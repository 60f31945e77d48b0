package convert

import (
	"bytes"
	"strconv"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
)

// Delivery is what a queue says about a message that goes to a link of AMQP 1.0.
type Delivery struct {
	Redelivered bool
	Failures    uint32
	FromStream  bool
	Offset      uint64 // in the stream
	// LikeRabbitMQ applies RestoreCC to the record, gives the latest death its exact time, shows
	// the headers for ids as annotations too, and makes each reader of a stream the first acquirer.
	LikeRabbitMQ bool
}

func (d *Delivery) likeRabbitMQ() bool { return d != nil && d.LikeRabbitMQ }

// count returns the delivery-count of r. As in RabbitMQ, a dead letter has that of the queue that it
// left, until a delivery from its present queue fails.
func (d *Delivery) count(r *block.Record) uint32 {
	if d.Failures > 0 || d.FromStream {
		return d.Failures
	}
	return uint32(r.DeliveryCount)
}

// diedAt returns the time of the latest death in Unix milliseconds, or 0. A dead letter arrives when
// it dies.
func (d *Delivery) diedAt(r *block.Record) int64 {
	if !d.LikeRabbitMQ || r.Flags.Deaths() == 0 {
		return 0
	}
	return r.Arrived
}

// Rest is the end of an encoded message: two slices of its record, unless JoinData has made that.
type Rest struct {
	Body, Foot []byte
	// Opaque means that Body is that of the record, and that only its length has mattered.
	Opaque bool
}

// AppendDelivery is AppendAMQP10, but leaves it to the caller to send the rest without a copy. With
// d the message has a full header, and the header x-death becomes the annotation x-opt-deaths.
func AppendDelivery(dst []byte, r *block.Record, d *Delivery) ([]byte, Rest) {
	if d.likeRabbitMQ() && r.Flags.Deaths() > 0 {
		RestoreCC(r)
	}
	var p wire.PropertyView
	if wire.ScanProperties(r.Properties, &p) != nil { // validated at publish; the body still counts
		p = wire.PropertyView{}
	}
	dst = appendHeader(dst, r, &p, d)
	if e := (envelope{}); e.parse(r) {
		dst = appendAnnotations(dst, r, &p, &e, d)
		if head, sections, ok := e.splitData(r.Body); ok {
			return append(dst, head...), Rest{Body: sections, Foot: e.foot}
		}
		return append(dst, e.head...), Rest{r.Body[e.cut:], e.foot, e.cut == 0}
	}
	dst, _ = appendSections(dst, r, &p, d)
	return dst, Rest{Body: r.Body, Opaque: string(p.Type) != encodedType}
}

// appendSections appends what lies between the header and the body of a record without an envelope.
// The bare message begins at the index bare.
func appendSections(dst []byte, r *block.Record, p *wire.PropertyView, d *Delivery) (_ []byte, bare int) {
	encoded := string(p.Type) == encodedType && isBody(r.Body)
	if encoded {
		p.Flags &^= wire.FlagType
	}
	dst = appendAnnotations(dst, r, p, nil, d)
	bare = len(dst)
	dst = appendProperties(dst, p, r)
	if before := len(dst); len(p.Headers) > 0 {
		dst = appendMap(wire10.AppendDescriptor(dst, wire10.SectionApplicationProperties), before, p, inApplicationProperties)
	}
	if !encoded {
		dst = wire10.AppendDataHead(dst, len(r.Body))
	}
	return dst, bare
}

const (
	annotationOffset = "x-stream-offset"
	annotationCount  = "x-delivery-count"
	annotationDeaths = "x-opt-deaths"
	headerDeath      = "x-death"
)

// setByBroker reports whether the broker may have set or removed a header since the publish, so
// that the envelope's annotation of that name is out of date.
func setByBroker(name []byte) bool {
	switch string(name) {
	case headerDeath, headerFirstExchange, "x-first-death-queue", "x-first-death-reason",
		"x-last-death-exchange", "x-last-death-queue", "x-last-death-reason",
		headerCC, annotationCC, "x-received-from", "x-shovelled", "x-shovelled-timestamp", "x-shovel-redelivered",
		"x-opt-shovelled-timestamp", "x-opt-shovelled-by", "x-opt-shovel-type", "x-opt-shovel-name":
		return true
	}
	return false
}

// appendAnnotations appends the section. e and d may be nil.
func appendAnnotations(b []byte, r *block.Record, p *wire.PropertyView, e *envelope, d *Delivery) []byte {
	b, start := wire10.Begin(wire10.AppendDescriptor(b, wire10.SectionAnnotations))
	b = appendStringOrBinary(wire10.AppendSymbol(b, annotationExchange), r.Exchange)
	b = appendStringOrBinary(wire10.AppendSymbol(b, annotationRoutingKey), r.RoutingKey)
	offset, died := d != nil && d.FromStream, false
	if offset {
		b = wire10.AppendLong(wire10.AppendSymbol(b, annotationOffset), int64(d.Offset))
	}
	for table := p.Headers; d != nil && !died && len(table) > 0; {
		name, v, rest := wire.CutField(table)
		if table, died = rest, string(name) == headerDeath && v.Kind == wire.KindArray; died {
			b = appendDeaths(wire10.AppendSymbol(b, annotationDeaths), v.Value().Array, d.diedAt(r))
		}
	}
	written := func(name []byte) bool {
		return string(name) == annotationExchange || string(name) == annotationRoutingKey ||
			offset && string(name) == annotationOffset || died && (string(name) == headerDeath || string(name) == annotationDeaths)
	}
	if e != nil {
		for it := mapOf(e.annotations).Items(); it.Len() > 0; {
			if key, v := it.Next(), it.Next(); !written(key.Bytes()) && !setByBroker(key.Bytes()) {
				b = wire10.AppendValue(wire10.AppendValue(b, key), v)
			}
		}
		b = appendHeadersOf(b, p, inAnnotations, func(name []byte) bool { return !setByBroker(name) || written(name) })
		return wire10.EndMap(b, start)
	}
	if p.Has(wire.FlagType) {
		b = appendStringOrBinary(wire10.AppendSymbol(b, annotationType), p.Type)
	}
	if p.Has(wire.FlagClusterID) {
		b = appendStringOrBinary(wire10.AppendSymbol(b, annotationClusterID), p.ClusterID)
	}
	if len(p.Headers) > 0 {
		b = appendHeadersOf(b, p, inAnnotations, written)
		if d.likeRabbitMQ() {
			b = appendIDHeaders(b, p)
		}
		b = appendMap(wire10.AppendSymbol(b, annotationHeaders), len(b), p, inHeadersAnnotation)
	}
	return wire10.EndMap(b, start)
}

// appendIDHeaders appends, as annotations, the headers that become the message id or correlation id.
func appendIDHeaders(b []byte, p *wire.PropertyView) []byte {
	if !bytes.Contains(p.Headers, []byte("-id")) { // spares most messages the walk
		return b
	}
	for table := p.Headers; len(table) > 0; {
		name, v, rest := wire.CutField(table)
		if place := placeOf(name, v, p); place == wire10.MessageID || place == wire10.CorrelationID {
			b = appendTableValue(wire10.AppendSymbol(b, name), v)
		}
		table = rest
	}
	return b
}

// appendDeathTimes appends both times of an entry of x-death, which holds only the second of the
// first death. latest is the time of the last one in Unix milliseconds, or 0.
func appendDeathTimes(b []byte, death wire.Table, second, latest int64) []byte {
	first := milliseconds(uint64(second))
	last := first
	switch count, _ := death.Get("count"); {
	case latest == 0:
	case count.Int > 1:
		last = max(first, latest)
	case latest/1000 == second:
		first, last = latest, latest
	}
	b = wire10.AppendTimestamp(wire10.AppendSymbol(b, "first-time"), first)
	return wire10.AppendTimestamp(wire10.AppendSymbol(b, "last-time"), last)
}

// appendDeaths appends the entries of x-death as an array of maps. latest is for the first entry;
// see appendDeathTimes.
func appendDeaths(b []byte, deaths []wire.Value, latest int64) []byte {
	var entries []wire10.Value
	for _, death := range deaths {
		m, start := wire10.Begin(nil)
		for _, f := range death.Table {
			switch v, text := f.Value, validUTF8([]byte(f.Value.Str)); f.Name {
			case "queue", "exchange":
				m = wire10.AppendString(wire10.AppendSymbol(m, f.Name), text)
			case "reason":
				m = wire10.AppendSymbol(wire10.AppendSymbol(m, f.Name), text)
			case "count":
				m = wire10.AppendUlong(wire10.AppendSymbol(m, f.Name), uint64(v.Int))
			case "time":
				m = appendDeathTimes(m, death.Table, v.Int, latest)
			case "original-expiration":
				ms, _ := strconv.ParseUint(v.Str, 10, 32) // saturates
				m = wire10.AppendUint(wire10.AppendSymbol(m, "ttl"), uint32(ms))
			case "routing-keys":
				var keys []string
				for _, key := range v.Array {
					keys = append(keys, string(validUTF8([]byte(key.Str))))
				}
				m = wire10.AppendStrings(wire10.AppendSymbol(m, f.Name), keys)
			}
		}
		entries = append(entries, wire10.Encoded(wire10.EndMap(m, start)))
		latest = 0
	}
	return wire10.AppendMaps(b, entries)
}
