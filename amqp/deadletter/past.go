package deadletter

import (
	"bytes"
	"encoding/binary"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Past is what x-death says of a message's earlier deaths. A client may have written it.
type Past struct {
	Count int64 // deaths in the given queue for the given reason
	First int64 // the time of the first of them in Unix seconds, 0 if it is not known
	// Failed says that the message was rejected or has reached a delivery limit, in whichever queue.
	Failed bool
}

// MayHaveDied is a cheap test that is false for most properties without x-death.
func MayHaveDied(properties []byte) bool { return bytes.Contains(properties, []byte(headerDeath)) }

// PastOf reads headers that wire.ScanProperties has accepted. It does not allocate.
func PastOf(headers []byte, queue string, reason Reason) (p Past) {
	deaths, found, err := find(headers, headerDeath)
	if err != nil || !found || deaths.Kind != wire.KindArray {
		return p
	}
	r := deathReader{rest: deaths.Data}
	for d := (rawDeath{}); r.next(&d); {
		if string(d.reason) == Rejected.String() || string(d.reason) == DeliveryLimit.String() {
			p.Failed = true
		}
		if string(d.queue) == queue && string(d.reason) == reason.String() && d.count > p.Count {
			p.Count, p.First = d.count, d.time()
		}
	}
	return p
}

func (d *rawDeath) time() int64 {
	for rest := d.fields; len(rest) > 0; {
		var f field
		f, rest = splitField(rest)
		if string(f.name) == fieldTime && f.kind() == wire.KindTimestamp {
			return int64(binary.BigEndian.Uint64(f.value[1:]))
		}
	}
	return 0
}
