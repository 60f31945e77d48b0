package main

import (
	"slices"
	"sync"
)

// amqp10 is for a broker that makes a queue when a link names it, as Artemis does. It takes the
// session's window to be wide open, and keeps to the links' credit.
type amqp10 struct{}

type session struct {
	*wire
	frameMax int
}

const (
	openCode, beginCode, attachCode, flowCode, transferCode = 0x10, 0x11, 0x12, 0x13, 0x14
	dispositionCode, detachCode, endCode, closeCode         = 0x15, 0x16, 0x17, 0x18
	acceptedCode, sourceCode, targetCode                    = 0x24, 0x28, 0x29
	saslInitCode, saslOutcomeCode, headerCode, dataCode     = 0x41, 0x44, 0x70, 0x75

	wide = 1<<31 - 1
)

var null, yes, no = []byte{0x40}, []byte{0x41}, []byte{0x42}

func number(n int) []byte    { return be.AppendUint32([]byte{0x70}, uint32(n)) }
func text(s string) []byte   { return append([]byte{0xa1}, short(s)...) }
func symbol(s string) []byte { return append([]byte{0xa3}, short(s)...) }

func list(code byte, fields ...[]byte) []byte {
	items := slices.Concat(fields...)
	return append([]byte{0, 0x53, code, 0xc0, byte(len(items) + 1), byte(len(fields))}, items...)
}

func performative(code byte, fields ...[]byte) []byte {
	body := list(code, fields...)
	kind := code / 0x40 // 1 for SASL
	return slices.Concat(be.AppendUint32(nil, uint32(8+len(body))), []byte{2, kind, 0, 0}, body)
}

func (c *session) put(code byte, fields ...[]byte) {
	c.out = append(c.out, performative(code, fields...)...)
}

// value decodes a small number, a flag, or the code of a described value. Null is -1, and anything
// else is 0.
func value(b []byte) (v int, rest []byte) {
	switch b[0] {
	case 0:
		v, rest = value(b[1:])
		_, rest = value(rest)
		return v, rest
	case 0x40:
		return -1, b[1:]
	case 0x41:
		return 1, b[1:]
	}
	switch b[0] >> 4 {
	case 4:
		return 0, b[1:]
	case 5:
		return int(b[1]), b[2:]
	case 6:
		return int(be.Uint16(b[1:])), b[3:]
	case 7:
		return int(be.Uint32(b[1:])), b[5:]
	case 8:
		return int(be.Uint64(b[1:])), b[9:]
	case 9:
		return 0, b[17:]
	case 0xa, 0xc, 0xe:
		return 0, b[2+int(b[1]):]
	}
	return 0, b[5+be.Uint32(b[1:]):]
}

// listHeaders has the bytes before the items of a list, by the upper half of its format code.
var listHeaders = [...]int{0x4: 1, 0xc: 3, 0xd: 9}

// frame returns the next one with its first fields.
func (c *session) frame() (code byte, fields [7]int, payload []byte) {
	b := c.next(int(be.Uint32(c.next(4))) - 4)
	b = b[4*int(b[0])-4:]
	if len(b) == 0 { // a heartbeat
		return 0, fields, nil
	}
	code = b[2]
	if code == detachCode || code == endCode || code == closeCode {
		fail("%q", b)
	}
	_, payload = value(b[3:])
	items := b[3 : len(b)-len(payload)]
	items = items[listHeaders[b[3]>>4]:]
	for i := range fields {
		fields[i] = -1
		if len(items) > 0 {
			fields[i], items = value(items)
		}
	}
	return code, fields, payload
}

func (c *session) expect(want byte) [7]int {
	c.flush()
	for {
		if code, fields, _ := c.frame(); code == want {
			return fields
		}
	}
}

func openSession(n int) *session {
	c := &session{wire: dial(node(n))}
	c.write([]byte("AMQP\x03\x01\x00\x00"))
	c.next(8)
	c.put(saslInitCode, symbol("PLAIN"), append([]byte{0xa0}, short("\x00guest\x00guest")...))
	if c.expect(saslOutcomeCode)[0] != 0 {
		fail("login refused")
	}
	c.out = append(c.out, "AMQP\x00\x01\x00\x00"...)
	c.put(openCode, text(job.name+itoa(n)), null, number(128<<10))
	c.put(beginCode, null, number(0), number(wide), number(wide))
	c.flush()
	c.next(8)
	c.frameMax = c.expect(openCode)[2]
	c.expect(beginCode)
	return c
}

func (c *session) attach(handle, queue int, receive bool) {
	role, mode := no, []byte{0x50, 1} // settled when sent
	source, target := list(sourceCode), list(targetCode, text(queueName(queue)))
	if receive {
		role, source, target = yes, list(sourceCode, text(queueName(queue))), list(targetCode)
	}
	if job.durable {
		mode[1] = 0 // unsettled
	}
	c.put(attachCode, text(itoa(handle)), number(handle), role, mode, null,
		source, target, null, null, number(0))
}

func (amqp10) declare() {
	c := openSession(0)
	for queue := range job.queues {
		c.attach(queue, queue, false)
		c.expect(attachCode)
	}
}

func (amqp10) left() int { return 0 }
func (amqp10) remove()   {}

type amqp10Sender struct {
	*session
	transfer, sections []byte
	deliveries         int
	sent, allowed      []int // for each link; allowed is the last look at limits

	mu      sync.Mutex
	granted sync.Cond
	limits  []int
}

// Where the fields of the prepared frames are.
const transferHandle, transferID, transferTag, dispositionID = 15, 20, 26, 16

func (amqp10) publisher(n int, w *window) sender {
	s := &amqp10Sender{
		session: openSession(n),
		sent:    make([]int, job.queues),
		allowed: make([]int, job.queues),
		limits:  make([]int, job.queues),
	}
	s.granted.L = &s.mu
	settled := yes
	if job.durable {
		settled, s.sections = no, list(headerCode, yes)
	}
	s.sections = be.AppendUint32(append(s.sections, 0, 0x53, dataCode, 0xb0), uint32(job.size))
	tag, format := []byte{0xa0, 4, 0, 0, 0, 0}, []byte{0x43}
	s.transfer = performative(transferCode, number(0), number(0), tag, format, settled, no)
	s.beforeRead = w.wake
	go func() {
		for {
			switch code, f, _ := s.frame(); {
			case code == flowCode && f[4] >= 0: // the broker numbers its handles in the order of ours
				s.mu.Lock()
				s.limits[f[4]] = max(f[5], 0) + f[6]
				s.mu.Unlock()
				s.granted.Signal()
			case code == dispositionCode && f[4] != acceptedCode:
				fail("outcome %#x", f[4])
			case code == dispositionCode:
				w.confirm(f[1], max(f[1], f[2]))
			}
		}
	}()
	for queue := range job.queues {
		s.attach(queue, queue, false)
	}
	s.flush()
	return s
}

func (s *amqp10Sender) awaitCredit(queue int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.sent[queue] >= s.limits[queue] {
		s.mu.Unlock()
		s.flush()
		s.mu.Lock()
		if s.sent[queue] >= s.limits[queue] {
			s.granted.Wait()
		}
	}
	s.allowed[queue] = s.limits[queue]
}

func (s *amqp10Sender) add(queue int, head, rest []byte) {
	if s.sent[queue] >= s.allowed[queue] {
		s.awaitCredit(queue)
	}
	be.PutUint32(s.transfer[transferHandle:], uint32(queue))
	be.PutUint32(s.transfer[transferID:], uint32(s.deliveries))
	be.PutUint32(s.transfer[transferTag:], uint32(s.deliveries))
	s.sent[queue]++
	s.deliveries++
	room := s.frameMax - 100 // the rest is for the transfer and the sections
	for from, sections := 0, s.sections; from < job.size; from, sections = from+room, nil {
		to := min(job.size, from+room)
		be.PutUint32(s.transfer, uint32(len(s.transfer)+len(sections)+to-from))
		more := no
		if to < job.size {
			more = yes
		}
		s.transfer[len(s.transfer)-1] = more[0]
		s.out = appendPart(append(append(s.out, s.transfer...), sections...), head, rest, from, to)
	}
}

// data finds the body among the first sections of a message.
func data(b []byte) (body []byte, size int) {
	for b[2] != dataCode {
		_, b = value(b)
	}
	if b[3] == 0xa0 {
		return b[5:], int(b[4])
	}
	return b[8:], int(be.Uint32(b[4:]))
}

func (amqp10) consume(n int, queues []int, s *sink) {
	c, credit := openSession(n), job.prefetch
	if !job.durable {
		credit = job.lag
	}
	for i, queue := range queues {
		c.attach(i, queue, true)
	}
	for range queues {
		c.expect(attachCode)
	}
	frames, received := 0, make([]int, len(queues))
	grant := func(link int) {
		c.put(flowCode, number(1+frames), number(wide), number(0), number(wide),
			number(link), number(received[link]), number(credit))
	}
	for link := range queues {
		grant(link)
	}
	c.beforeRead = func() {
		c.flush()
		s.pause()
	}
	go func() {
		ack := performative(dispositionCode, yes, number(0), null, yes, list(acceptedCode))
		var head [headSize]byte
		for size := 0; ; {
			code, f, payload := c.frame()
			if code != transferCode {
				continue
			}
			frames++
			if size == 0 {
				payload, size = data(payload)
				copy(head[:], payload)
				be.PutUint32(ack[dispositionID:], uint32(f[1]))
			}
			if f[5] == 1 { // more follows
				continue
			}
			s.take(head[:], size)
			if job.durable {
				c.out = append(c.out, ack...)
			}
			size = 0
			link := f[0]
			received[link]++
			if received[link]%max(1, credit/4) == 0 {
				grant(link)
			}
		}
	}()
}
