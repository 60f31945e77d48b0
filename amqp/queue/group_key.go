package queue

import (
	"hash/maphash"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
)

// Grouping divides the messages of a queue into groups, see group.go.
type Grouping struct {
	// By names the key of a message: routing-key, correlation-id, group-id or header:NAME.
	By string
	// MaxInFlight bounds the unacknowledged messages of a group. It is at least 1.
	MaxInFlight int32
}

// keyReader finds the group keys of records. It is not safe for concurrent use.
type keyReader struct {
	property wire.PropertyFlag // 0 for none
	header   string            // read if the property is missing; empty for the routing key
	digits   [20]byte
}

// newKeyReader returns a reader for Grouping.By. Package convert stores the group-id of AMQP 1.0 as
// app-id, and uses a header for an identifier that does not fit its property.
func newKeyReader(by string) keyReader {
	switch by {
	case "routing-key":
		return keyReader{}
	case "correlation-id":
		return keyReader{property: wire.FlagCorrelationID, header: "x-correlation-id"}
	case "group-id":
		return keyReader{property: wire.FlagAppID, header: "x-amqp-group-id"}
	}
	return keyReader{header: strings.TrimPrefix(by, "header:")}
}

// key returns the key of r, which is empty if r is in no group. It is valid until the next call. An
// integer equals its decimal text, because clients differ in the types that they send.
func (k *keyReader) key(r *block.Record) (key []byte) {
	if k.header == "" {
		return r.RoutingKey
	}
	var view wire.PropertyView
	if wire.ScanProperties(r.Properties, &view) != nil {
		return nil
	}
	switch view.Flags & k.property {
	case wire.FlagCorrelationID:
		return view.CorrelationID
	case wire.FlagAppID:
		return view.AppID
	}
	// ScanProperties has checked the table.
	_ = wire.WalkTable(view.Headers, func(name []byte, v wire.RawValue) bool {
		if string(name) != k.header {
			return true
		}
		key = v.Data
		if n, ok := v.Int(); ok {
			key = strconv.AppendInt(k.digits[:0], n, 10)
		}
		return false
	})
	return key
}

// groupID is the hash of a key, so a group costs the same whatever the length of its key. Two keys
// that collide form one group, which keeps the order of both.
type groupID uint64

// noGroup stands for the messages without a key.
const noGroup groupID = 0

var groupSeed = maphash.MakeSeed()

func groupOf(key []byte) groupID {
	if len(key) == 0 {
		return noGroup
	}
	return groupID(maphash.Bytes(groupSeed, key)>>1 + 1)
}

// id returns the group of record i of b, which must be in memory.
func (k *keyReader) id(b *memBlock, i uint32) groupID {
	var r block.Record
	if _, err := block.Parse(b.buf[b.position(i):], b.tail, &r); err != nil {
		return noGroup // its receiver reports the damage
	}
	return groupOf(k.key(&r))
}
