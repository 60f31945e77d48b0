package amqp091

import (
	"encoding/binary"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/invariant"
)

const (
	deliveryCountHeader = "x-delivery-count"
	streamOffsetHeader  = "x-stream-offset"
	// maxCounted bounds the bytes that a connection keeps for properties with these headers.
	maxCounted = 8 << 10
)

// count sets a header to n in r, whose properties are then valid until the next call. It returns
// false if they are damaged. The outbox is locked.
func (c *conn) count(r *block.Record, header string, n uint64) bool {
	var view wire.PropertyView
	if err := wire.ScanProperties(r.Properties, &view); err != nil {
		invariant.Broken("a delivery has no "+header, err) // checked when the message came in
		return false
	}
	r.Properties = appendCounted(c.counted[:0], r.Properties, header, n)
	if cap(r.Properties) <= maxCounted {
		c.counted = r.Properties
	}
	return true
}

// markTransient applies convert.MarkTransient to the properties that count has just made.
func (c *conn) markTransient(r *block.Record) {
	r.Properties = convert.MarkTransient(r.Properties)
	if cap(r.Properties) <= maxCounted {
		c.counted = r.Properties
	}
}

// appendCounted appends properties with a header set to n (docs/behaviour.md 11.11, 18.4). The
// properties must be well-formed.
func appendCounted(b, properties []byte, header string, n uint64) []byte {
	flags, at := wire.PropertyFlag(binary.BigEndian.Uint16(properties)), 2
	for _, f := range [...]wire.PropertyFlag{wire.FlagContentType, wire.FlagContentEncoding} {
		if flags&f != 0 {
			at += 1 + int(properties[at])
		}
	}
	b = binary.BigEndian.AppendUint16(b, uint16(flags|wire.FlagHeaders))
	b = append(append(b, properties[2:at]...), 0, 0, 0, 0)
	table := len(b)
	if flags&wire.FlagHeaders != 0 {
		end := at + 4 + int(binary.BigEndian.Uint32(properties[at:]))
		for at += 4; at < end; {
			value := at + 1 + int(properties[at])
			next := value + wire.ValueLen(properties[value:])
			if string(properties[at+1:value]) != header {
				b = append(b, properties[at:next]...)
			}
			at = next
		}
	}
	b = append(append(b, byte(len(header))), header...)
	b = binary.BigEndian.AppendUint64(append(b, byte(wire.KindInt64)), n)
	binary.BigEndian.PutUint32(b[table-4:], uint32(len(b)-table))
	return append(b, properties[at:]...)
}
