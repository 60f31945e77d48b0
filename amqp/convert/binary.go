package convert

import (
	"bytes"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
)

// BinaryToStrings turns the byte arrays in the headers of 0-9-1 properties into long strings, in
// place. RabbitMQ does so for a message that it has held as AMQP 1.0, except for the two ids.
func BinaryToStrings(properties []byte) {
	var p wire.PropertyView
	if bytes.IndexByte(properties, byte(wire.KindBinary)) < 0 || wire.ScanProperties(properties, &p) != nil {
		return
	}
	for table := p.Headers; len(table) > 0; {
		name, _, rest := wire.CutField(table)
		if string(name) != fields[wire10.MessageID].header && string(name) != fields[wire10.CorrelationID].header {
			retype(table[1+len(name):])
		}
		table = rest
	}
}

// retype is BinaryToStrings for the value at the start of b. It returns what follows the value.
func retype(b []byte) []byte {
	v, rest := wire.CutValue(b)
	switch v.Kind {
	case wire.KindBinary:
		b[0] = byte(wire.KindString) // both have the same layout
	case wire.KindTable, wire.KindArray:
		for items := v.Data; len(items) > 0; items = retype(items) {
			if v.Kind == wire.KindTable {
				items = items[1+int(items[0]):]
			}
		}
	}
	return rest
}
