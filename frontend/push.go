package frontend

import "github.com/brokerd/brokerd/amqp/queue"

// flush calls Push, then blocks while too much is in flight or the client leaves too many confirms
// and returns unread.
func (p *Publisher) flush(inline bool) {
	p.Push(inline)
	if p.mode == ModeTx {
		return
	}
	if h := p.c.publishBuffer.Load(); h != nil && h.weight.Load() > 0 {
		h.awaitQueueBuffers(p)
	}
	if p.c.flow.full() {
		p.suspend() // the peer's heartbeats wait in the socket
		p.c.flow.wait(p.c.interrupt)
		p.c.Resume()
	}
	if p.c.Out.Crowded() {
		p.suspend()
		p.c.Out.WaitForRoom(p.c.interrupt)
		p.c.Resume()
	}
}

// suspend prepares for a wait; see Owner.Waiting and Conn.Suspend.
func (p *Publisher) suspend() {
	p.ch.owner.Waiting()
	p.c.Suspend()
}

// waiting precedes a wait in the middle of a message.
func (p *Publisher) waiting() {
	p.Push(false)
	p.ch.owner.Waiting()
}

// Push passes the pending blocks to their queues, except in a transaction. Unlike Channel.Flush, it
// does not wait for the connection's limits. With inline the caller may run an idle queue itself.
func (p *Publisher) Push(inline bool) {
	p.vhost, p.now = nil, 0
	p.chunk++
	p.report()
	p.stats.show(p)
	if p.mode == ModeTx {
		return
	}
	p.push(nil, inline)
}

// littleInput is the largest block, in bytes, for which the reader runs the queue inline. Waking
// another goroutine would cost more.
const littleInput = 8 << 10

// inlineInput returns littleInput, or more for a reader that would only pause meanwhile.
func (c *Conn) inlineInput() int {
	if c.pausing.Load() {
		return maxPacedRead
	}
	return littleInput
}

// push passes the pending blocks to their queues. tx is the batch of a committing transaction, or
// nil.
func (p *Publisher) push(tx *queue.Batch, inline bool) {
	inline = inline && len(p.pending) == 1 && p.pending[0].block.Size() <= p.c.inlineInput()
	batch := tx
	if p.first != 0 {
		batch = &queue.Batch{First: p.first, Last: p.seq, Complete: p.complete}
		p.confirms.add(batch, p.singly || len(p.pending) == 0, p.runs...)
		p.singly, p.runs = false, p.runs[:0]
	}
	if len(p.following) > 0 {
		batch = p.followTo(batch, p.first == 0)
	}
	if batch != nil {
		batch.Add() // until everything is pushed
	}
	if p.mode == ModePlain && len(p.pending) > 0 {
		p.c.gave.Add(int64(p.pending[0].block.Count))
	}
	var held *heldPush
	if tx == nil { // see admitCommit
		held = p.newHeldPush(p.bytes + p.onward)
	}
	for i := range p.pending {
		b := &p.pending[i]
		p.c.srv.rations.trim(&b.block)
		pub := &queue.Publication{Block: b.block, Buffer: b.buffer, Batch: batch, Flow: &p.c.flow, Inline: inline,
			More: inline && p.ch.more, Unawaited: batch == nil}
		if b.onward.Bytes > 0 {
			pub.Flow = &sequencerFlow{flow: &p.c.flow, Demand: b.onward}
		}
		if batch != nil {
			if p.first != 0 && b.seqs == nil && (b.first != batch.First || b.block.Count != int(batch.Last-batch.First+1)) {
				b.list(b.block.Count)
			}
			pub.Seqs = b.seqs
			batch.Add()
			if p.explainer != nil && p.mode != ModePlain {
				pub.Batch = p.explained(batch, b.queue)
			}
		}
		p.countInflow(b)
		if held == nil || !held.add(b.queue, pub) {
			if h := p.c.publishBuffer.Load(); h != nil && pub.Block.Predates(h.redated.Load()) {
				pub.Block.Arrive(p.c.Clock().Now())
			}
			p.c.flow.launch(pub)
			b.queue.Handle.Publish(pub)
		}
		*b = pendingBlock{}
	}
	if held != nil {
		held.submit(batch)
	}
	p.empty()
	if batch != nil {
		batch.Done()
	}
}

// empty resets the batch. It does not release the blocks.
func (p *Publisher) empty() {
	if len(p.pending) > keptTargets {
		p.pending, p.byQueue = nil, nil
	}
	p.pending = p.pending[:0]
	clear(p.byQueue)
	p.bytes, p.onward, p.first, p.sealed = 0, 0, 0, 0
	p.gathered, p.bodies, p.forwarded, p.blockable = 0, 0, nil, false
	p.epoch++
}
