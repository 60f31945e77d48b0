package deadletter

import (
	"github.com/brokerd/brokerd/amqp/wire"
)

// Reason says why a message leaves a queue.
type Reason uint8

const (
	Rejected      Reason = iota + 1 // basic.reject or basic.nack without requeue
	Expired                         // its time to live has ended
	MaxLen                          // the queue is full
	DeliveryLimit                   // returned too often
)

// String returns the reason as headers carry it, such as "rejected".
func (r Reason) String() string {
	switch r {
	case Rejected:
		return "rejected"
	case Expired:
		return "expired"
	case MaxLen:
		return "maxlen"
	case DeliveryLimit:
		return "delivery_limit"
	}
	return "unknown"
}

// Header fields.
const (
	headerDeath = "x-death"
	headerCC    = "CC"
	headerBCC   = "BCC"

	fieldCount      = "count"
	fieldReason     = "reason"
	fieldQueue      = "queue"
	fieldTime       = "time"
	fieldExchange   = "exchange"
	fieldKeys       = "routing-keys"
	fieldExpiration = "original-expiration"
)

// rawDeath is a zero-copy view of an entry of x-death.
type rawDeath struct {
	all           []byte // the whole value, with its kind and length
	fields        []byte // content of the table
	queue, reason []byte
	count         int64 // 1 when the entry has none
}

// deathReader walks the content of an x-death array that is well-formed as a table value.
type deathReader struct {
	rest      []byte
	malformed bool // next found an invalid entry
}

// next reads one entry. It returns false at the end and when the entry is malformed.
func (r *deathReader) next(d *rawDeath) bool {
	if len(r.rest) == 0 {
		return false
	}
	*d = rawDeath{count: 1}
	d.all, r.rest = splitValue(r.rest)
	if wire.Kind(d.all[0]) != wire.KindTable {
		r.malformed = true
		return false
	}
	d.fields = d.all[lengthEnd:]
	hasQueue, hasReason, hasCount := false, false, false
	for rest := d.fields; len(rest) > 0; {
		var f field
		f, rest = splitField(rest)
		ok := true
		switch {
		case !hasQueue && string(f.name) == fieldQueue:
			hasQueue = true
			d.queue, ok = f.text()
		case !hasReason && string(f.name) == fieldReason:
			hasReason = true
			d.reason, ok = f.text()
		case !hasCount && string(f.name) == fieldCount:
			hasCount = true
			d.count, ok = wire.RawValue{Kind: f.kind(), Data: f.value[1:]}.Int()
		}
		if !ok {
			r.malformed = true
			return false
		}
	}
	r.malformed = !hasQueue || !hasReason
	return !r.malformed
}
