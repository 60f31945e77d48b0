package frontend

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/routing"
)

// CountPacked counts n messages of the next packed record, which take size bytes together.
func (p *Publisher) CountPacked(n, size int) {
	p.gathered += uint64(n)
	p.bodies += uint64(size)
	if n > 1 {
		size /= n
	}
	for range n {
		p.sizes.add(uint64(size))
	}
}

// PublishPacked copies a packed record (see package amqp/stream) and pushes it straight to a
// stream. The caller has checked the permission and the sizes. Each message that CountPacked has
// counted takes a sequence number, and one call of Confirmer.Confirm answers exactly those. The
// publisher must be in ModeConfirm, and publish in no other way. chain may be nil.
func (p *Publisher) PublishPacked(to queue.Handle, r block.Record, chain *queue.Chain) {
	p.c.published()
	batch := &queue.Batch{First: p.seq + 1, Last: p.seq + p.gathered, Complete: p.completePacked}
	p.unreported.received += p.gathered
	p.unreported.routed += p.gathered
	held := p.newHeldPush(r.Len())
	p.seq, p.gathered, p.bodies = batch.Last, 0, 0

	pub := &queue.Publication{Batch: batch, Seqs: []uint64{batch.First}, Flow: &p.c.flow, Chain: chain}
	r.Arrived = p.c.Clock().Now()
	size := r.Len()
	if len(r.Body) >= block.LargeBody {
		pub.Buffer = block.NewBuffer(len(r.Body))
		r.Body = append(pub.Buffer.Bytes(), r.Body...)
		size -= len(r.Body)
	}
	pub.Block.Records = block.Grow(nil, size)
	pub.Block.Append(&r)
	p.c.srv.rations.trim(&pub.Block)
	p.confirms.add(batch, true)
	batch.Add()
	if held != nil {
		held.add(&routing.Queue{Handle: to}, pub)
		held.submit(nil)
		return
	}
	p.c.flow.add(pub.Block.Size())
	to.Publish(pub)
}

// completePacked extends the refusal of a packed record to all its messages.
func (p *Publisher) completePacked(b *queue.Batch) {
	if len(b.Refused()) > 0 {
		rest := make([]uint64, b.Last-b.First)
		for i := range rest {
			rest[i] = b.First + 1 + uint64(i)
		}
		b.Refuse(rest...)
	}
	p.complete(b)
}
