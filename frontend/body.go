package frontend

import (
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
)

// A body that arrives in one part is used in place in the read buffer. Other bodies are assembled
// in Publisher.own. If they are large, that memory is a [block.Buffer] and passes to the queues
// without a copy.

// claimLimit bounds the bytes that a node allocates for announced bodies ahead of their arrival.
const claimLimit = 64 << 20

// claims counts the bytes that are allocated for bodies but have not arrived.
type claims struct{ bytes atomic.Int64 }

// take claims n more bytes unless that would be too much.
func (c *claims) take(n int64) bool {
	if c.bytes.Add(n) > claimLimit {
		c.bytes.Add(-n)
		return false
	}
	return true
}

func (c *claims) giveBack(n int64) { c.bytes.Add(-n) }

// Body adds a part of the body. The parts must add up to the size passed to Properties. A part that
// is the whole body is not copied and must stay valid until Finish.
func (p *Publisher) Body(b []byte) {
	if p.bodyGot == nil && uint64(len(b)) == p.bodySize {
		p.bodyGot = b
		return
	}
	p.room(len(b))
	p.own = append(p.own, b...)
	p.bodyGot = p.own
}

// BodyRoom returns the memory for the next n bytes of the body, plus one byte for a frame's
// terminator. The caller reads into it (see Conn.Direct) and then calls BodyFilled in place of
// Body.
func (p *Publisher) BodyRoom(n int) []byte {
	p.room(n)
	p.bodyGot = p.own
	return p.own[len(p.own):][:n+1]
}

// BodyFilled adds the first n bytes of the last BodyRoom to the body.
func (p *Publisher) BodyFilled(n int) {
	p.own = p.own[:len(p.own)+n]
	p.bodyGot = p.own
}

// room makes room in own for n more bytes of the body, and one more.
func (p *Publisher) room(n int) {
	if p.bodyGot == nil {
		p.own = p.own[:0]
	}
	have := len(p.own) + n
	if have < cap(p.own) {
		return
	}
	if p.admitted != nil {
		p.admitted.begun.Store(true)
	}
	// The announced size may be a lie, so allocate all of it only within claimLimit. Never allocate
	// more: queues keep a large body's memory.
	p.giveBackClaim()
	size := p.bodySize
	if rest := int64(size) - int64(have); p.c.srv.claims.take(rest) {
		p.claimed = rest
	} else {
		size = min(size, 2*uint64(have))
	}
	if size < block.LargeBody {
		p.own = append(make([]byte, 0, size+1), p.own...)
		return
	}
	b := block.NewBuffer(int(size + 1))
	p.own = append(b.Bytes(), p.own...)
	p.buffer.Done()
	p.buffer = b
}

func (p *Publisher) giveBackClaim() {
	if p.claimed > 0 {
		p.c.srv.claims.giveBack(p.claimed)
		p.claimed = 0
	}
}

// release forgets the body.
func (p *Publisher) release() {
	p.giveBackClaim()
	if p.admitted != nil {
		p.c.srv.bodies.leave(p.admitted)
		p.admitted = nil
	}
	p.bodyGot, p.envelope = nil, nil
	p.buffer.Done()
	p.buffer = nil
	if cap(p.own) > block.LargeBody {
		p.own = nil
	}
}
