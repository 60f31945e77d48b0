package history

import (
	"encoding/binary"
	"time"
)

// Kind says what happened. The values are stored, so new ones go at the end.
type Kind uint8

// The kinds.
const (
	newSource Kind = iota // no event, see encoder
	Published
	Unroutable
	Enqueued
	Refused
	Duplicate
	Delivered
	Acked
	Rejected
	Requeued
	Expired
	Dropped
	DeadLettered
	Purged
	Removed
	Released
	exclusiveTo // no event, see encoder
)

var kindNames = [...]string{"unknown", "published", "unroutable", "enqueued", "refused", "duplicate", "delivered", "acked", "rejected",
	"requeued", "expired", "dropped", "dead-lettered", "purged", "removed", "released"}

func (k Kind) String() string {
	if int(k) >= len(kindNames) {
		k = 0
	}
	return kindNames[k]
}

// locates reports whether an event of this kind says which message is at an offset.
func (k Kind) locates() bool { return k == Enqueued || k == Delivered }

// Client is who acts. All of it is empty for the broker.
type Client struct{ User, Connection, Consumer string }

// Source is the part of an event that many events share.
type Source struct {
	VHost, Queue string
	Client
	Detail  string
	queueID uint64 // without a queue, an id that the vhost owns
	keep    time.Duration
	// exclusive is that of the queue. Only the queue's node knows its owner, an auth.Identity.Key.
	exclusive bool
	owner     string
}

func (s *Source) texts() [6]*string {
	return [...]*string{&s.VHost, &s.Queue, &s.User, &s.Connection, &s.Consumer, &s.Detail}
}

// Message is what is recorded of a message.
type Message struct{ ID, CorrelationID, Exchange, RoutingKey []byte }

func (m *Message) texts() [4]*[]byte {
	return [...]*[]byte{&m.ID, &m.CorrelationID, &m.Exchange, &m.RoutingKey}
}

// entry is an event without its Source. It concerns the count offsets from first, if any.
type entry struct {
	kind         Kind
	micros       int64 // Unix time
	first, count uint64
	Message
}

// encoder writes the entries of a batch. Each is its kind, the number of its Source, the time since
// the entry before, first, count and the texts of its Message. A Source is written before its first
// use. Numbers are varints, and texts follow their lengths. The Source of an exclusive queue is
// followed by an entry exclusiveTo, with the owner as its Exchange, which older releases ignore.
type encoder struct {
	sources map[Source]uint64
	last    Source // and its number, which spares most lookups
	number  uint64
	micros  int64
}

func (c *encoder) append(b []byte, s *Source, e *entry) []byte {
	if len(b) == 0 {
		*c = encoder{sources: map[Source]uint64{}}
	}
	if len(b) == 0 || *s != c.last {
		number, known := c.sources[*s]
		if !known {
			number = uint64(len(c.sources))
			c.sources[*s] = number
			b = binary.AppendUvarint(binary.AppendUvarint(append(b, byte(newSource)), s.queueID), uint64(s.keep/time.Second))
			for _, t := range s.texts() {
				b = appendText(b, *t)
			}
			if s.exclusive {
				b = c.appendEntry(b, number, &entry{kind: exclusiveTo, micros: e.micros, Message: Message{Exchange: []byte(s.owner)}})
			}
		}
		c.last, c.number = *s, number
	}
	return c.appendEntry(b, c.number, e)
}

func (c *encoder) appendEntry(b []byte, source uint64, e *entry) []byte {
	b = binary.AppendVarint(binary.AppendUvarint(append(b, byte(e.kind)), source), e.micros-c.micros)
	b = binary.AppendUvarint(binary.AppendUvarint(b, e.first), e.count)
	for _, t := range e.texts() {
		b = appendText(b, *t)
	}
	c.micros = e.micros
	return b
}

func appendText[T string | []byte](b []byte, t T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(t))), t...)
}

// decoder reads a batch. After malformed input, at is beyond the end.
type decoder struct {
	batch []byte
	at    int
}

func (d *decoder) number() (v uint64) {
	for shift := uint(0); d.at < len(d.batch); shift += 7 {
		b := d.batch[d.at]
		d.at++
		if v |= uint64(b&0x7f) << shift; b < 0x80 {
			return v
		}
	}
	d.at++
	return 0
}

func (d *decoder) text() []byte {
	n := int(min(d.number(), uint64(len(d.batch))))
	if d.at += n; d.at > len(d.batch) {
		return nil
	}
	return d.batch[d.at-n : d.at]
}

// decode calls visit for each entry of a batch, with arguments that are valid during the call. It
// reports whether the batch is well-formed.
func decode(batch []byte, visit func(*Source, *entry)) bool {
	var sources []Source
	var e entry
	d := decoder{batch: batch}
	for d.at < len(batch) {
		if e.kind = Kind(d.number()); e.kind == newSource {
			s := Source{queueID: d.number(), keep: time.Duration(d.number()) * time.Second}
			for _, t := range s.texts() {
				*t = string(d.text())
			}
			sources = append(sources, s)
			continue
		}
		source, zigzag := d.number(), d.number()
		e.micros += int64(zigzag>>1) ^ -int64(zigzag&1)
		e.first, e.count = d.number(), d.number()
		e.ID, e.CorrelationID, e.Exchange, e.RoutingKey = d.text(), d.text(), d.text(), d.text()
		if d.at > len(batch) || source >= uint64(len(sources)) {
			return false
		}
		if s := &sources[source]; e.kind == exclusiveTo {
			s.exclusive, s.owner = true, string(e.Exchange)
		} else {
			visit(s, &e)
		}
	}
	return d.at == len(batch)
}
