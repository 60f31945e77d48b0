package main

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"time"
)

// pulsar has one persistent topic with a shared subscription, on a standalone broker. As with its
// own clients, what is written at once is one entry, which is acknowledged as a whole.
type pulsar struct{}

type pulsarConn struct{ *wire }

// The type of a command is also the number of its field.
const (
	pulsarConnect, pulsarConnected, pulsarSubscribe, pulsarProducer = 2, 3, 4, 5
	pulsarSend, pulsarReceipt, pulsarSendError, pulsarMessage       = 6, 7, 8, 9
	pulsarAck, pulsarFlow, pulsarSuccess, pulsarError               = 10, 11, 13, 14
	pulsarProducerSuccess, pulsarPing, pulsarPong                   = 17, 18, 19
	pulsarLookup, pulsarLookupAnswer                                = 23, 24
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func varint(field, v int) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(nil, uint64(field<<3)), uint64(v))
}

func nested(field int, parts ...[]byte) []byte {
	b := slices.Concat(parts...)
	key := binary.AppendUvarint(nil, uint64(field<<3|2))
	return append(binary.AppendUvarint(key, uint64(len(b))), b...)
}

// find returns a field of a protocol buffer that has only numbers and bytes.
func find(b []byte, field int) (v int, content []byte) {
	for len(b) > 0 {
		key, n := binary.Uvarint(b)
		u, m := binary.Uvarint(b[n:])
		b, content = b[n+m:], nil
		if key&7 == 2 {
			content, b = b[:u], b[u:]
		}
		if int(key>>3) == field {
			return int(u), content
		}
	}
	return 0, nil
}

// command leaves room for a payload of that size.
func command(kind, payload int, fields ...[]byte) []byte {
	b := long(append(varint(1, kind), nested(kind, fields...)...))
	return append(be.AppendUint32(nil, uint32(len(b)+payload)), b...)
}

func (c pulsarConn) frame() (kind int, fields, payload []byte) {
	b := c.next(int(be.Uint32(c.next(4))))
	b, payload = b[4:4+be.Uint32(b)], b[4+be.Uint32(b):]
	kind, _ = find(b, 1)
	_, fields = find(b, kind)
	switch kind {
	case pulsarPing:
		c.write(command(pulsarPong, 0))
	case pulsarError, pulsarSendError:
		fail("%q", fields)
	}
	return kind, fields, payload
}

func (c pulsarConn) call(kind, want int, fields ...[]byte) []byte {
	c.write(command(kind, 0, fields...))
	for {
		if got, answer, _ := c.frame(); got == want {
			return answer
		}
	}
}

func topic() []byte { return nested(1, []byte("persistent://public/default/"+job.name)) }

func dialPulsar() pulsarConn {
	if job.queues > 1 || !job.durable {
		fail("one durable queue only")
	}
	c := pulsarConn{dial(node(0))}
	c.call(pulsarConnect, pulsarConnected, nested(1, []byte("load")), varint(4, 19))
	for { // the lookup makes the broker own the topic
		const failed = 2
		answer := c.call(pulsarLookup, pulsarLookupAnswer, topic(), varint(2, 1))
		if outcome, _ := find(answer, 3); outcome != failed {
			return c
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func subscribePulsar() pulsarConn {
	c := dialPulsar()
	const shared, earliest = 1, 1
	c.call(pulsarSubscribe, pulsarSuccess, topic(), nested(2, []byte("workers")),
		varint(3, shared), varint(4, 1), varint(5, 2), varint(13, earliest))
	return c
}

func (pulsar) declare()  { _ = subscribePulsar().Close() }
func (pulsar) left() int { return 0 }
func (pulsar) remove()   {}

type pulsarSender struct {
	pulsarConn
	name, prefix, batch []byte
	sent, batched       int
}

func (pulsar) publisher(n int, w *window) sender {
	s := &pulsarSender{
		pulsarConn: dialPulsar(),
		name:       []byte("p" + itoa(n)),
		prefix:     long(varint(3, job.size)),
	}
	s.call(pulsarProducer, pulsarProducerSuccess, topic(), varint(2, 1), varint(3, 2), nested(4, s.name))
	s.beforeRead = w.wake
	go func() {
		for {
			if kind, fields, _ := s.frame(); kind == pulsarReceipt {
				first, _ := find(fields, 2)
				last, _ := find(fields, 4)
				w.confirm(first, max(first, last))
			}
		}
	}()
	return s
}

func (s *pulsarSender) add(_ int, head, rest []byte) {
	s.batch = append(append(append(s.batch, s.prefix...), head...), rest...)
	s.batched++
}

func (s *pulsarSender) flush() {
	first, last := s.sent, s.sent+s.batched-1
	about := long(slices.Concat(nested(1, s.name), varint(2, first),
		varint(3, int(time.Now().UnixMilli())), varint(9, len(s.batch)),
		varint(11, s.batched), varint(24, last)))
	s.out = append(s.out, command(pulsarSend, 6+len(about)+len(s.batch),
		varint(1, 1), varint(2, first), varint(3, s.batched), varint(6, last))...)
	checksum := crc32.Update(crc32.Checksum(about, castagnoli), castagnoli, s.batch)
	s.out = be.AppendUint32(append(s.out, 0x0e, 0x01), checksum)
	s.out = append(append(s.out, about...), s.batch...)
	s.sent, s.batched, s.batch = last+1, 0, s.batch[:0]
	s.wire.flush()
}

func (pulsar) consume(_ int, _ []int, s *sink) {
	c, taken := subscribePulsar(), job.prefetch
	var done []byte
	c.beforeRead = func() {
		if len(done) > 0 {
			c.out = append(c.out, command(pulsarAck, 0, varint(1, 1), varint(2, 0), done)...)
			done = done[:0]
		}
		if taken >= max(1, job.prefetch/2) {
			c.out = append(c.out, command(pulsarFlow, 0, varint(1, 1), varint(2, taken))...)
			taken = 0
		}
		c.flush()
		s.pause()
	}
	go func() {
		for {
			kind, fields, b := c.frame()
			if kind != pulsarMessage {
				continue
			}
			for b = b[10+be.Uint32(b[6:]):]; len(b) > 0; taken++ {
				size, _ := find(b[4:4+be.Uint32(b)], 3)
				b = b[4+be.Uint32(b):]
				s.take(b, size)
				b = b[size:]
			}
			_, id := find(fields, 2)
			done = append(done, nested(3, id)...)
		}
	}()
}
