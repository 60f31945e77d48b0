package main

import (
	"slices"
	"sync"
	"time"
)

// amqp091 uses quorum queues on several nodes or with the variant quorum, and else classic queues.
type amqp091 struct {
	admin *channel

	mu        sync.Mutex
	consumers []*channel
}

// channel is channel 1 of its connection.
type channel struct {
	*wire
	frameMax int
}

// A method is its class and its number.
const (
	connectionStart, connectionStartOK = 10<<16 | 10, 10<<16 | 11
	connectionTune, connectionTuneOK   = 10<<16 | 30, 10<<16 | 31
	connectionOpen, connectionClose    = 10<<16 | 40, 10<<16 | 50
	channelOpen, channelClose          = 20<<16 | 10, 20<<16 | 40
	queueDeclare, queueDelete          = 50<<16 | 10, 50<<16 | 40
	basicQos, basicConsume             = 60<<16 | 10, 60<<16 | 20
	basicPublish, basicDeliver         = 60<<16 | 40, 60<<16 | 60
	basicAck, basicNack                = 60<<16 | 80, 60<<16 | 120
	confirmSelect                      = 85<<16 | 10

	methodFrame, headerFrame, bodyFrame, frameEnd = 1, 2, 3, 0xce
)

func short(s string) []byte { return append([]byte{byte(len(s))}, s...) }
func long(b []byte) []byte  { return append(be.AppendUint32(nil, uint32(len(b))), b...) }

// table has strings only.
func table(pairs ...string) (b []byte) {
	for pair := range slices.Chunk(pairs, 2) {
		b = slices.Concat(b, short(pair[0]), []byte{'S'}, long([]byte(pair[1])))
	}
	return long(b)
}

func frame(kind, channel byte, payload []byte) []byte {
	return slices.Concat([]byte{kind, 0, channel}, long(payload), []byte{frameEnd})
}

func method(id uint32, fields ...[]byte) []byte {
	channel := byte(1)
	if id>>16 == connectionOpen>>16 {
		channel = 0
	}
	return frame(methodFrame, channel, append(be.AppendUint32(nil, id), slices.Concat(fields...)...))
}

func (c *channel) put(id uint32, fields ...[]byte) {
	c.out = append(c.out, method(id, fields...)...)
}

// frame returns the next one. id is 0 unless it is a method.
func (c *channel) frame() (kind byte, id uint32, payload []byte) {
	h := c.next(7)
	kind, size := h[0], int(be.Uint32(h[3:]))
	payload = c.next(size + 1)[:size]
	if kind != methodFrame {
		return kind, 0, payload
	}
	id = be.Uint32(payload)
	if id == connectionClose || id == channelClose || id == basicNack {
		fail("method %d.%d: %q", id>>16, id&0xffff, payload[4:])
	}
	return kind, id, payload[4:]
}

func (c *channel) expect(want uint32) []byte {
	c.flush()
	for {
		if _, id, payload := c.frame(); id == want {
			return payload
		}
	}
}

func (c *channel) call(id uint32, fields ...[]byte) []byte {
	c.put(id, fields...)
	return c.expect(id + 1)
}

func openChannel(n int) *channel {
	c := &channel{wire: dial(node(n))}
	c.out = append(c.out, "AMQP\x00\x00\x09\x01"...)
	c.expect(connectionStart)
	login := long([]byte("\x00guest\x00guest"))
	c.put(connectionStartOK, table(), short("PLAIN"), login, short("en_US"))
	offer := c.expect(connectionTune)
	c.frameMax = int(be.Uint32(offer[2:]))
	c.put(connectionTuneOK, offer[:6], []byte{0, 0})
	c.call(connectionOpen, short("/"), []byte{0, 0})
	c.call(channelOpen, []byte{0})
	return c
}

func (a *amqp091) declare() {
	a.admin = openChannel(0)
	flags, arguments := byte(0), table()
	if job.durable {
		flags = 2 // durable
	}
	if len(job.nodes) > 1 || job.variant == "quorum" {
		arguments = table("x-queue-type", "quorum", "x-queue-leader-locator", "client-local")
	}
	channels := []*channel{a.admin}
	for n := range job.queues {
		if n > 0 && n < len(job.nodes) {
			channels = append(channels, openChannel(n))
		}
		leader := channels[n%len(job.nodes)]
		leader.call(queueDeclare, []byte{0, 0}, short(queueName(n)), []byte{flags}, arguments)
	}
}

// left closes the consumers, which returns what they have not acknowledged.
func (a *amqp091) left() (sum int) {
	if !job.durable {
		return 0
	}
	// RabbitMQ drops the acknowledgements that a closed channel has not passed on.
	time.Sleep(300 * time.Millisecond)
	for _, c := range a.consumers {
		_ = c.Close()
	}
	for n := 0; n < job.queues; {
		const passive = 1
		answer := a.admin.call(queueDeclare, []byte{0, 0}, short(queueName(n)), []byte{passive}, table())
		counts := answer[1+answer[0]:]
		messages, consumers := be.Uint32(counts), be.Uint32(counts[4:])
		if consumers > 0 {
			time.Sleep(50 * time.Millisecond)
			continue
		}
		sum += int(messages)
		n++
	}
	return sum
}

func (a *amqp091) remove() {
	for n := 0; n < job.queues && job.durable; n++ {
		a.admin.call(queueDelete, []byte{0, 0}, short(queueName(n)), []byte{0})
	}
}

type amqp091Sender struct {
	*channel
	prefixes [][]byte // the method and the header for each queue
}

func (*amqp091) publisher(n int, w *window) sender {
	s := &amqp091Sender{channel: openChannel(n)}
	properties := []byte{0, 0}
	if job.durable {
		properties = []byte{0x10, 0, 2} // persistent
		s.call(confirmSelect, []byte{0})
	}
	classAndSize := be.AppendUint64([]byte{0, 60, 0, 0}, uint64(job.size))
	header := frame(headerFrame, 1, append(classAndSize, properties...))
	for queue := range job.queues {
		publish := method(basicPublish, []byte{0, 0, 0}, short(queueName(queue)), []byte{0})
		s.prefixes = append(s.prefixes, append(publish, header...))
	}
	s.beforeRead = w.wake
	go func() {
		for {
			if _, id, payload := s.frame(); id == basicAck {
				last := int(be.Uint64(payload)) - 1
				first := last
				if payload[8]&1 != 0 { // multiple
					first = 0
				}
				w.confirm(first, last)
			}
		}
	}()
	return s
}

func (s *amqp091Sender) add(queue int, head, rest []byte) {
	s.out = append(s.out, s.prefixes[queue]...)
	for from := 0; from < job.size; from += s.frameMax - 8 {
		to := min(job.size, from+s.frameMax-8)
		s.out = be.AppendUint32(append(s.out, bodyFrame, 0, 1), uint32(to-from))
		s.out = append(appendPart(s.out, head, rest, from, to), frameEnd)
	}
}

func (a *amqp091) consume(n int, queues []int, s *sink) {
	c, flags := openChannel(n), byte(2) // no acknowledgements
	if job.durable {
		flags = 0
		c.call(basicQos, be.AppendUint16(make([]byte, 4), uint16(job.prefetch)), []byte{0})
	}
	for i, queue := range queues {
		c.put(basicConsume, []byte{0, 0}, short(queueName(queue)), short(itoa(i)), []byte{flags}, table())
	}
	for range queues {
		c.expect(basicConsume + 1)
	}
	a.mu.Lock()
	a.consumers = append(a.consumers, c)
	a.mu.Unlock()
	c.beforeRead = func() {
		c.flush()
		s.pause()
	}
	go func() {
		ack := method(basicAck, make([]byte, 9))
		var head [headSize]byte
		var size, got int
		for {
			switch kind, id, payload := c.frame(); {
			case id == basicDeliver:
				copy(ack[11:19], payload[1+payload[0]:]) // the delivery tag
			case kind == headerFrame:
				size, got = int(be.Uint64(payload[4:])), 0
			case kind == bodyFrame:
				if got < headSize {
					copy(head[got:], payload)
				}
				got += len(payload)
				if got < size {
					continue
				}
				s.take(head[:], got)
				if job.durable {
					c.out = append(c.out, ack...)
				}
			}
		}
	}()
}
