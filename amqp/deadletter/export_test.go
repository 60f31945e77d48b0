package deadletter

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Death is one entry of the x-death header: what happened to a message in one queue for one reason.
type Death struct {
	Queue  string
	Reason string // the text of a [Reason], unless a client wrote the entry
	// Exchange and RoutingKeys are what the message was published with before its first death of
	// this kind; CC included, BCC not.
	Exchange    string
	RoutingKeys []string
	Count       int64  // deaths of this kind
	Time        uint64 // time of the first such death, Unix seconds
	// OriginalExpiration is the expiration property that was taken off the message, empty for none.
	OriginalExpiration string
}

// ErrMalformed says that a header x-death is not a list of deaths. Only clients can make such
// headers.
var ErrMalformed = errors.New("malformed x-death header")

// Parse returns the deaths in the header x-death, most recent first, nil when there is none.
// headers is the content of the header table, as in [wire.PropertyView]; the result is a copy.
// Fields of a wrong type count as absent, except those that make an entry malformed: queue and
// reason must be longstr, count an integer. The error wraps [ErrMalformed], or is that of
// [wire.WalkTable] when headers is no table.
func Parse(headers []byte) ([]Death, error) {
	v, found, err := find(headers, headerDeath)
	if err != nil || !found {
		return nil, err
	}
	if v.Kind != wire.KindArray {
		return nil, fmt.Errorf("%w: a %s instead of an array", ErrMalformed, v.Kind)
	}
	var out []Death
	r := deathReader{rest: v.Data}
	for d := (rawDeath{}); r.next(&d); {
		out = append(out, d.decode())
	}
	if r.malformed {
		return nil, fmt.Errorf("%w: entry %d is not a death", ErrMalformed, len(out)+1)
	}
	return out, nil
}

func (d *rawDeath) decode() Death {
	out := Death{Queue: string(d.queue), Reason: string(d.reason), Count: d.count}
	for rest := d.fields; len(rest) > 0; {
		var f field
		f, rest = splitField(rest)
		switch {
		case string(f.name) == fieldTime && f.kind() == wire.KindTimestamp:
			out.Time = binary.BigEndian.Uint64(f.value[1:])
		case string(f.name) == fieldExchange && f.kind() == wire.KindString:
			out.Exchange = string(f.content())
		case string(f.name) == fieldExpiration && f.kind() == wire.KindString:
			out.OriginalExpiration = string(f.content())
		case string(f.name) == fieldKeys && f.kind() == wire.KindArray:
			for keys := f.content(); len(keys) > 0; {
				var k []byte
				if k, keys = splitValue(keys); wire.Kind(k[0]) == wire.KindString {
					out.RoutingKeys = append(out.RoutingKeys, string(k[lengthEnd:]))
				}
			}
		}
	}
	return out
}
