package deadletter

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Options describes a death.
type Options struct {
	Queue  string // the queue that the message leaves
	Reason Reason
	Now    int64 // Unix seconds
	// RoutingKey is the queue's dead-letter routing key, nil for none.
	RoutingKey *string
}

// maxKey is the longest routing key in bytes.
const maxKey = 255

// Letter returns the properties and routing keys of a dead letter. The arguments describe the
// message as it was queued. The first key is the new routing key; the others come from the CC
// header. BCC keys are kept in the record, and the caller adds them.
//
// The death becomes the first entry of x-death, or increments an entry with the same queue and
// reason and moves it to the front. A malformed x-death is replaced. Letter sets x-last-death-*,
// and x-first-death-* on the first death. The expiration property moves into x-death, so that the
// message does not expire again. BCC is removed, and so is CC if opt.RoutingKey is set.
//
// A dead-letter routing key is truncated to 255 bytes, and longer CC keys are skipped. out is newly
// allocated; keys may point into properties and routingKey. Errors come from [wire.ScanProperties]
// and cannot occur for properties that were validated at publish.
func Letter(properties, exchange, routingKey []byte, opt Options) (out []byte, keys [][]byte, err error) {
	l := letter{Options: opt, exchange: exchange, routingKey: routingKey}
	if err := wire.ScanProperties(properties, &l.view); err != nil {
		return nil, nil, fmt.Errorf("properties of a message leaving queue %q: %w", opt.Queue, err)
	}
	l.readHeaders()
	return l.append(make([]byte, 0, len(properties)+l.room()), properties), l.keys(), nil
}

// letter is the state of one call of Letter.
type letter struct {
	Options
	exchange, routingKey []byte
	view                 wire.PropertyView

	copies  []byte // content of the CC array
	hasPast bool   // the message has an x-death header, valid or not
	past    []byte // content of x-death if that is a list of deaths
	before  int64  // deaths in past of the same queue and reason
	latest  rawDeath
	again   bool // past has such a death, and latest is the most recent one
}

// readHeaders finds the headers that matter.
func (l *letter) readHeaders() {
	hasCC := false
	for rest := l.view.Headers; len(rest) > 0; {
		var f field
		f, rest = splitField(rest)
		switch {
		case !hasCC && string(f.name) == headerCC:
			if hasCC = true; f.kind() == wire.KindArray {
				l.copies = f.content()
			}
		case !l.hasPast && string(f.name) == headerDeath:
			if l.hasPast = true; f.kind() == wire.KindArray {
				l.readDeaths(f.content())
			}
		}
	}
}

func (l *letter) readDeaths(array []byte) {
	r := deathReader{rest: array}
	for d := (rawDeath{}); r.next(&d); {
		if !l.same(&d) {
			continue
		}
		if !l.again {
			l.latest, l.again = d, true
		}
		if n := max(d.count, 0); l.before <= math.MaxInt64-1-n {
			l.before += n
		} else {
			l.before = math.MaxInt64 - 1
		}
	}
	if r.malformed {
		l.again, l.before = false, 0
		return
	}
	l.past = array
}

// same reports whether d is of the same queue and reason.
func (l *letter) same(d *rawDeath) bool {
	return string(d.queue) == l.Queue && string(d.reason) == l.Reason.String()
}

// keys returns the keys to route with.
func (l *letter) keys() [][]byte {
	if l.RoutingKey != nil {
		key := *l.RoutingKey
		return [][]byte{[]byte(key[:min(len(key), maxKey)])}
	}
	keys := append(make([][]byte, 0, 1+min(len(l.copies)/(lengthEnd+1), 16)), l.routingKey)
	for rest := l.copies; len(rest) > 0; {
		var v []byte
		if v, rest = splitValue(rest); wire.Kind(v[0]) == wire.KindString && len(v)-lengthEnd <= maxKey {
			keys = append(keys, v[lengthEnd:])
		}
	}
	return keys
}

// room returns an upper bound on the growth of the properties in bytes.
func (l *letter) room() int {
	const entry, first = 160, 100 // names and lengths in an entry of x-death, and in x-first-death-* with their reason
	n := entry + len(l.Queue) + len(l.exchange) + len(l.routingKey) + len(l.copies) + len(l.view.Expiration)
	names := first + len(l.Queue) + len(l.exchange)
	if n += names; len(l.past) == 0 {
		n += names
	}
	return n
}

// append appends the new properties.
func (l *letter) append(b, properties []byte) []byte {
	v := &l.view
	shortstr := func(f wire.PropertyFlag, s []byte) int {
		if !v.Has(f) {
			return 0
		}
		return 1 + len(s)
	}
	headers := 2 + shortstr(wire.FlagContentType, v.ContentType) + shortstr(wire.FlagContentEncoding, v.ContentEncoding)
	behind := headers
	if v.Has(wire.FlagHeaders) {
		behind += 4 + len(v.Headers)
	}
	expiration := behind + shortstr(wire.FlagCorrelationID, v.CorrelationID) + shortstr(wire.FlagReplyTo, v.ReplyTo)
	for _, f := range [...]wire.PropertyFlag{wire.FlagDeliveryMode, wire.FlagPriority} {
		if v.Has(f) {
			expiration++
		}
	}

	b = binary.BigEndian.AppendUint16(b, uint16(v.Flags|wire.FlagHeaders)&^uint16(wire.FlagExpiration))
	b = append(b, properties[2:headers]...)
	b = append(b, 0, 0, 0, 0)
	start := len(b)
	b = closeAt(l.appendHeaders(b), start)
	b = append(b, properties[behind:expiration]...)
	return append(b, properties[expiration+shortstr(wire.FlagExpiration, v.Expiration):]...)
}

// Headers that Letter sets, in the order in which they are added: RabbitMQ sorts by name. deathAt
// is the place of x-death.
const (
	deathAt = iota
	firstExchangeAt
	firstQueueAt
	firstReasonAt
	lastExchangeAt
	lastQueueAt
	lastReasonAt
	headerCount
)

var headerNames = [headerCount]string{
	headerDeath, "x-first-death-exchange", "x-first-death-queue", "x-first-death-reason",
	"x-last-death-exchange", "x-last-death-queue", "x-last-death-reason",
}

// sets reports whether this death sets the header.
func (l *letter) sets(at int) bool {
	return at == deathAt || at > firstReasonAt || len(l.past) == 0
}

// appendHeader appends a header that this death sets.
func (l *letter) appendHeader(b []byte, at int) []byte {
	name := headerNames[at]
	switch at {
	case deathAt:
		return l.appendDeaths(appendName(b, name))
	case firstExchangeAt, lastExchangeAt:
		return appendText(b, name, l.exchange)
	case firstQueueAt, lastQueueAt:
		return appendText(b, name, l.Queue)
	}
	return appendText(b, name, l.Reason.String())
}

// appendHeaders appends the content of the new header table. A header that is there already keeps
// its place.
func (l *letter) appendHeaders(b []byte) []byte {
	var done [headerCount]bool
	for rest := l.view.Headers; len(rest) > 0; {
		var f field
		f, rest = splitField(rest)
		at := slices.Index(headerNames[:], string(f.name))
		switch {
		case at >= 0 && l.sets(at):
			if !done[at] {
				b, done[at] = l.appendHeader(b, at), true
			}
		case string(f.name) == headerBCC, string(f.name) == headerCC && l.RoutingKey != nil:
		default:
			b = append(b, f.all...)
		}
	}
	for at := range done {
		if !done[at] && l.sets(at) {
			b = l.appendHeader(b, at)
		}
	}
	return b
}

// appendDeaths appends the value of x-death.
func (l *letter) appendDeaths(b []byte) []byte {
	b = open(b, wire.KindArray)
	start := len(b)
	if l.again {
		b = l.appendAgain(b)
	} else {
		b = l.appendEntry(b)
	}
	r := deathReader{rest: l.past}
	for d := (rawDeath{}); r.next(&d); {
		if !l.same(&d) {
			b = append(b, d.all...)
		}
	}
	return closeAt(b, start)
}

// appendEntry appends a new entry.
func (l *letter) appendEntry(b []byte) []byte {
	b = open(b, wire.KindTable)
	start := len(b)
	b = l.appendExpiration(b)
	b = appendLong(b, fieldCount, wire.KindInt64, 1)
	b = appendText(b, fieldReason, l.Reason.String())
	b = appendText(b, fieldQueue, l.Queue)
	b = appendLong(b, fieldTime, wire.KindTimestamp, uint64(l.Now))
	b = appendText(b, fieldExchange, l.exchange)
	b = l.appendKeys(b)
	return closeAt(b, start)
}

func (l *letter) appendExpiration(b []byte) []byte {
	if !l.view.Has(wire.FlagExpiration) {
		return b
	}
	return appendText(b, fieldExpiration, l.view.Expiration)
}

// appendKeys appends the keys that the message was published with.
func (l *letter) appendKeys(b []byte) []byte {
	b = open(appendName(b, fieldKeys), wire.KindArray)
	start := len(b)
	b = appendString(b, l.routingKey)
	for rest := l.copies; len(rest) > 0; {
		var v []byte
		if v, rest = splitValue(rest); wire.Kind(v[0]) == wire.KindString {
			b = append(b, v...)
		}
	}
	return closeAt(b, start)
}

// appendAgain appends the latest entry of the same queue and reason with its count raised.
func (l *letter) appendAgain(b []byte) []byte {
	b = open(b, wire.KindTable)
	start, counted := len(b), false
	for rest := l.latest.fields; len(rest) > 0; {
		var f field
		f, rest = splitField(rest)
		if !counted && string(f.name) != fieldExpiration { // there is one: an entry has a queue
			b, counted = appendLong(b, fieldCount, wire.KindInt64, uint64(l.before+1)), true
		}
		if string(f.name) != fieldCount {
			b = append(b, f.all...)
		}
	}
	return closeAt(b, start)
}
