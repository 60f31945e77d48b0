package convert

import (
	"encoding/binary"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
)

// With the setting amqp.like_rabbitmq, front ends apply these functions to a delivery. The stored
// record stays as it is, so routing and backups do not depend on the setting.

// RestoreCC gives a dead letter the CC header that a dead-letter routing key has removed. A stored
// header would route the message again. It replaces r.Properties and does not write to them.
func RestoreCC(r *block.Record) {
	keys := deadletter.RemovedCC(r.Properties, r.Flags.Deaths())
	if len(keys) == 0 {
		return
	}
	p, err := wire.ParseProperties(r.Properties)
	if err != nil {
		return
	}
	p.Headers = p.Headers.Set(headerCC, wire.RawValue{Kind: wire.KindArray, Data: keys}.Value())
	replaceIfFitting(r, p.Append(nil))
}

// replaceIfFitting leaves r as it is if the properties would exceed a frame.
func replaceIfFitting(r *block.Record, properties []byte) {
	if len(properties) <= MaxHeadersLen {
		r.Properties = properties
	}
}

// ReplyFieldsOfStream moves the response topic and the correlation data of MQTT to where a reader of
// RabbitMQ's streams finds them. Those hold AMQP 1.0, so they have an address and a binary id. It
// replaces r.Properties and does not write to them.
func ReplyFieldsOfStream(r *block.Record) {
	_, mqtt := splitMQTT(r.Envelope)
	if len(mqtt) == 0 {
		return
	}
	_, responds := mqtt.Get(wiremqtt.ResponseTopic)
	correlation, correlated := mqtt.Get(wiremqtt.CorrelationData)
	if !responds && !correlated {
		return
	}
	p, err := wire.ParseProperties(r.Properties)
	if err != nil {
		return
	}
	if _, isUUID := parseURN(correlation.Data); correlated && !isUUID {
		p.Clear(wire.FlagCorrelationID)
		p.Headers = p.Headers.Set(fields[wire10.CorrelationID].header, wire.Binary(correlation.Data))
	}
	exchange := r.Exchange
	if first, died := p.Headers.Get(headerFirstExchange); died {
		exchange = []byte(first.Str)
	}
	key, hasKey := p.Headers.Get(headerReplyTopic)
	address := appendExchangeAddress(nil, exchange, []byte(key.Str))
	if responds && hasKey && len(exchange) > 0 && len(address) <= maxShortLen {
		p.ReplyTo = string(address)
		p.Headers = slices.DeleteFunc(p.Headers, func(f wire.Field) bool { return f.Name == headerReplyTopic })
	}
	replaceIfFitting(r, p.Append(nil))
}

// MarkTransient adds the delivery mode 1 to well-formed properties without one, as RabbitMQ's
// streams do. It writes to properties and may use their capacity.
func MarkTransient(properties []byte) []byte {
	at, present := findDeliveryMode(properties)
	if present {
		return properties
	}
	binary.BigEndian.PutUint16(properties, binary.BigEndian.Uint16(properties)|uint16(wire.FlagDeliveryMode))
	properties = append(properties, 0)
	copy(properties[at+1:], properties[at:])
	properties[at] = 1
	return properties
}

// ShownAsTransient reports whether a delivery with these well-formed properties has the delivery
// mode 1, if need be from MarkTransient.
func ShownAsTransient(properties []byte, fromStream bool) bool {
	if at, present := findDeliveryMode(properties); present {
		return properties[at] == 1
	}
	return fromStream
}

// findDeliveryMode returns the index at which the delivery mode is, or belongs.
func findDeliveryMode(properties []byte) (at int, present bool) {
	flags, at := wire.PropertyFlag(binary.BigEndian.Uint16(properties)), 2
	if flags&wire.FlagContentType != 0 {
		at += 1 + int(properties[at])
	}
	if flags&wire.FlagContentEncoding != 0 {
		at += 1 + int(properties[at])
	}
	if flags&wire.FlagHeaders != 0 {
		at += 4 + int(binary.BigEndian.Uint32(properties[at:]))
	}
	return at, flags&wire.FlagDeliveryMode != 0
}

// AppendRabbitEntry is AppendAMQP10 for RabbitMQ's form of a message in a stream, which is that of a
// first delivery. An x-death header that a client has published keeps its form.
func AppendRabbitEntry(dst []byte, r *block.Record) []byte {
	if r.Flags.Deaths() == 0 && deadletter.MayHaveDied(r.Properties) {
		return AppendAMQP10(dst, r)
	}
	dst, rest := AppendDelivery(dst, r, &Delivery{LikeRabbitMQ: true})
	return append(append(dst, rest.Body...), rest.Foot...)
}
