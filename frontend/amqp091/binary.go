package amqp091

import (
	"encoding/binary"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

func from10(r *block.Record) bool {
	return len(r.Envelope) > 0 && r.Envelope[0] == convert.EnvelopeKind
}

func hasHeaders(r *block.Record) bool {
	return len(r.Properties) > 2 && wire.PropertyFlag(binary.BigEndian.Uint16(r.Properties))&wire.FlagHeaders != 0
}

// retype applies convert.BinaryToStrings to a copy of the properties of r. It shares the buffer of
// count, so it may follow that but not precede it. The outbox is locked.
func (c *conn) retype(r *block.Record) {
	if !upgrade.ConvertedHeaders.In(c.Metadata()) {
		return
	}
	r.Properties = append(c.counted[:0], r.Properties...)
	if convert.BinaryToStrings(r.Properties); cap(r.Properties) <= maxCounted {
		c.counted = r.Properties
	}
}
