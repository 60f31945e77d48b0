package frontend

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/budget"
)

// A body that arrives in one part is used in place in the read buffer. Other bodies are assembled
// in Publisher.own. If they are large, that memory is a [block.Buffer] and passes to the queues
// without a copy.

// Body adds a part of the body. The parts must add up to the size passed to Properties. A part that
// is the whole body is not copied and must stay valid until Finish. Other parts may wait for the
// memory budget.
func (p *Publisher) Body(b []byte) {
	if p.bodyGot == nil && uint64(len(b)) == p.bodySize {
		p.bodyGot = b
		return
	}
	p.room(len(b))
	p.c.Account.Arrived(len(b))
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
	size := p.reserveBody(int64(have))
	if size < block.LargeBody {
		p.own = append(make([]byte, 0, size+1), p.own...)
		return
	}
	b := block.NewBuffer(int(size + 1))
	p.own = append(b.Bytes(), p.own...)
	p.buffer.Done()
	p.buffer = b
}

// reserveBody waits for the memory for at least have bytes of the body, and returns its size. That is
// never more than the body, because queues keep it.
func (p *Publisher) reserveBody(have int64) int64 {
	size := int64(p.bodySize)
	if size < block.LargeBody {
		return size
	}
	if !p.c.Trusts(size) {
		size = min(size, 2*have)
	}
	charge := max(size, p.reserved)
	if p.c.Account.Total() == 0 && p.mode != ModeTx && p.c.srv.rations.scarce() {
		charge = max(charge, rationedMessage)
	}
	if p.c.reserve(budget.Arriving, charge-p.reserved, p.waiting, p.bodyBacklog) != nil {
		return min(size, 2*have) // the connection ends after this read chunk
	}
	p.reserved = charge
	return size
}

// release forgets the body.
func (p *Publisher) release() {
	if p.reserved != 0 {
		p.c.Account.Release(budget.Arriving, p.reserved)
		p.reserved = 0
	}
	if p.unfinished.rank != 0 {
		p.endUnfinished()
	}
	p.receiving = false
	p.bodyGot, p.envelope = nil, nil
	p.buffer.Done()
	p.buffer = nil
	if cap(p.own) > block.LargeBody {
		p.own = nil
	}
}
