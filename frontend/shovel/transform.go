package shovel

import (
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/link"
)

// The headers that a shovel sets. The first two are RabbitMQ's.
const (
	routeHeader       = "x-shovelled"
	timestampHeader   = "x-shovelled-timestamp"
	redeliveredHeader = "x-shovel-redelivered"
)

// textProperty returns the property of a name if it is a string, or nil.
func textProperty(p *wire.Properties, name string) *string {
	switch name {
	case "content_type":
		return &p.ContentType
	case "content_encoding":
		return &p.ContentEncoding
	case "correlation_id":
		return &p.CorrelationID
	case "reply_to":
		return &p.ReplyTo
	case "expiration":
		return &p.Expiration
	case "message_id":
		return &p.MessageID
	case "type":
		return &p.Type
	case "user_id":
		return &p.UserID
	case "app_id":
		return &p.AppID
	case "cluster_id":
		return &p.ClusterID
	}
	return nil
}

// parseOverrides reads the properties that replace those of each message.
func parseOverrides(f *link.Fields, key string) (list []func(*wire.Properties)) {
	for _, field := range f.Table(key) {
		name, v := field.Name, field.Value
		upTo := func(most int64) bool { return v.IsInteger() && 0 <= v.Int && v.Int <= most }
		_, notDigits := strconv.ParseUint(v.Str, 10, 63)
		switch {
		case name == "delivery_mode" && upTo(2):
			list = append(list, func(p *wire.Properties) { p.DeliveryMode = uint8(v.Int) })
		case name == "priority" && upTo(math.MaxUint8):
			list = append(list, func(p *wire.Properties) { p.Priority = uint8(v.Int) })
		case name == "timestamp" && upTo(math.MaxInt64):
			list = append(list, func(p *wire.Properties) { p.Timestamp = uint64(v.Int) })
		case textProperty(new(wire.Properties), name) != nil && v.Kind == wire.KindString && len(v.Str) <= 255 &&
			(name != "expiration" || notDigits == nil):
			list = append(list, func(p *wire.Properties) { *textProperty(p, name) = v.Str })
		default:
			f.Fail(fmt.Sprintf("%s.%.40s", key, name), "a property of AMQP 0-9-1 other than headers, with a value that it can have")
		}
	}
	return list
}

// hop returns this shovel's entry in the routeHeader.
func (s *shovel) hop(from, to link.URI) wire.Value {
	var t wire.Table
	add := func(name, value string, given bool) {
		if given {
			t = append(t, wire.Field{Name: name, Value: wire.String(value)})
		}
	}
	add("shovelled-by", s.links.Broker.ClusterName(), true)
	add("shovel-type", "dynamic", true)
	add("shovel-name", s.parameter.Name, true)
	add("shovel-vhost", s.parameter.VHost, true)
	add("src-uri", from.String(), true)
	add("dest-uri", to.String(), true)
	for _, e := range []*end{&s.source, &s.destination} {
		add(e.prefix+"address", e.Address, e.Address != "")
		add(e.prefix+"queue", e.Queue, e.Queue != "")
		add(e.prefix+"exchange", e.Exchange, e.hasExchange)
		add(e.prefix+"exchange-key", e.Key, e.hasKey)
	}
	return wire.TableValue(t)
}

// annotate adds the headers that become RabbitMQ's annotations for a destination of AMQP 1.0.
func (d *definition) annotate(p *wire.Properties, hop wire.Table) {
	if d.forwardHeaders {
		for _, name := range []string{"shovelled-by", "shovel-type", "shovel-name"} {
			v, _ := hop.Get(name)
			p.Headers = p.Headers.Set("x-opt-"+name, v)
		}
	}
	if d.timestampHeader {
		p.Headers = p.Headers.Set("x-opt-shovelled-timestamp", wire.Int64(time.Now().UnixMilli()))
	}
}

// transform addresses a message. It parses the properties only if they have to change.
func (d *definition) transform(m *link.Message, hop *wire.Value, likeRabbitMQ func() bool) error {
	to := &d.destination
	if to.hasExchange {
		m.Exchange = to.Exchange
	}
	if to.hasKey {
		m.RoutingKey = to.Key
	}
	if to.Queue != "" {
		m.Exchange, m.RoutingKey, m.Queue = "", to.Queue, to.Queue
	}
	if !m.Redelivered && !d.forwardHeaders && !d.timestampHeader && len(d.overrides) == 0 {
		return nil
	}
	if len(d.overrides) > 0 {
		m.Envelope = nil // or readers of AMQP 1.0 would get the original properties
	}
	return m.Edit(func(p *wire.Properties) {
		for _, override := range d.overrides {
			override(p)
		}
		if d.forwardHeaders {
			earlier, _ := p.Headers.Get(routeHeader)
			p.Headers = p.Headers.Set(routeHeader, wire.ArrayValue(append([]wire.Value{*hop}, earlier.Array...)...))
		}
		if d.timestampHeader {
			p.Headers = p.Headers.Set(timestampHeader, wire.Int64(time.Now().Unix()))
		}
		if to.Address != "" && likeRabbitMQ() {
			d.annotate(p, hop.Table)
		}
		if m.Redelivered {
			p.Headers = p.Headers.Set(redeliveredHeader, wire.Bool(true))
		}
	})
}
