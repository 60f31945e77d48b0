package frontend

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster/diskroom"
	"github.com/brokerd/brokerd/cluster/routing"
)

// pendingBlock is a block that is being filled for a queue.
type pendingBlock struct {
	queue  *routing.Queue
	block  block.Block
	buffer *block.Buffer // of the only body, if that is large
	first  uint64        // sequence number of the first record
	seqs   []uint64
	onward diskroom.Demand // of the copies that queue, a sequencer, will make

	counted int              // records that were added to the queue's Inflow
	from    *routing.Traffic // the exchange of the other records
}

// countInflow adds the new records of b to its queue's Inflow. It is called when b is pushed, and
// before a record from another exchange joins it.
func (p *Publisher) countInflow(b *pendingBlock) {
	if n := b.block.Count - b.counted; n > 0 {
		b.queue.Count(&b.from.Source, p.source, n)
	}
	b.counted, b.from = b.block.Count, p.into
}

// note records the sequence number of the record that is about to be appended. Runs need no list.
func (b *pendingBlock) note(seq uint64) {
	switch {
	case b.block.Count == 0:
		b.first = seq
	case b.seqs != nil:
		b.seqs = append(b.seqs, seq)
	case seq != b.first+uint64(b.block.Count):
		b.list(max(firstSeqs, 2*b.block.Count))
		b.seqs = append(b.seqs, seq)
	}
}

// firstSeqs is the initial capacity of seqs. One gap usually means more.
const firstSeqs = 16

// list expands the run into seqs, with capacity n.
func (b *pendingBlock) list(n int) {
	b.seqs = make([]uint64, b.block.Count, n)
	for i := range b.seqs {
		b.seqs[i] = b.first + uint64(i)
	}
}

// mayRepeat reports whether a block is pending for a deduplicating queue. Such a queue must get
// acknowledgements first: the client may have acknowledged a message and published it again.
func (p *Publisher) mayRepeat() bool {
	return slices.ContainsFunc(p.pending, func(b pendingBlock) bool { return b.queue.DropsRepetitions() })
}

// Divert makes Finish pass each routed message and its targets to f, which must publish it. The
// arguments are valid during the call. The publisher must stay in ModePlain. Quotas and full queues
// apply afterwards: the protocol withholds its answers while HeldBack is true.
func (p *Publisher) Divert(f func(block.Record, []*routing.Queue)) { p.divert = f }

// take encodes the message into the pending block of each target.
func (p *Publisher) take() {
	r := &p.route
	if p.now == 0 {
		p.now = p.c.Clock().Now()
	}
	rec := block.Record{
		Arrived:    p.now,
		Exchange:   r.parsed.Exchange,
		RoutingKey: r.parsed.RoutingKey,
		HiddenKeys: p.props.hidden,
		Envelope:   p.envelope,
		Properties: p.props.out,
		Body:       p.bodyGot,
	}
	if p.origin != nil {
		rec.Exchange, rec.RoutingKey = p.origin.Exchange, p.origin.RoutingKey
	}
	if p.props.persist {
		rec.Flags = block.Persistent
	}
	if p.resent {
		rec.Flags |= block.Resent
	}
	if p.props.deadline >= 0 {
		rec.Deadline = rec.Arrived + p.props.deadline
	}
	rec.Priority = p.props.view.Priority
	if p.divert != nil {
		p.divert(rec, r.to)
		p.bytes += rec.Len()
		p.noteForwarded()
		return
	}
	if r.sequencer != p.sequencer {
		p.part(r.sequencer)
	}
	if r.sequencer != nil {
		rec.Properties = p.props.full
		p.noteForwarded()
	}
	rec.MarkCopies(len(r.to))
	size := rec.Len()
	if len(rec.Body) >= block.LargeBody {
		if len(p.own) == len(rec.Body) && &p.own[0] == &rec.Body[0] {
			p.own = nil // it belongs to the queues now
		} else {
			p.buffer = block.NewBuffer(len(rec.Body))
			rec.Body = append(p.buffer.Bytes(), rec.Body...)
		}
	}
	if r.epoch != p.epoch {
		r.slots = r.slots[:0]
		for _, q := range r.to {
			at := p.slot(q)
			if b := &p.pending[at]; b.from != p.into {
				p.countInflow(b)
			}
			r.slots = append(r.slots, at)
		}
		r.epoch = p.epoch
	}
	large := len(rec.Body) >= block.LargeBody
	for i, q := range r.to {
		if q.Delays() {
			p.takeDelayed(q, rec)
			continue
		}
		at := r.slots[i]
		b := &p.pending[at]
		// This is !Block.Fits, without computing the size again for each target.
		if b.block.Count > 0 && (large || b.block.Tail != nil || len(b.block.Records)+size > block.TargetLen) {
			at = p.open(q)
			r.slots[i] = at
			b = &p.pending[at]
		}
		n := size
		if large {
			n -= len(rec.Body)
			p.buffer.Hold()
			b.buffer = p.buffer
		}
		b.block.Records = block.Grow(b.block.Records, n)
		if p.mode == ModeConfirm {
			b.note(p.seq)
		}
		deadline := rec.Deadline
		if q.History() {
			rec.Deadline = 0 // the TTL starts when the history is replayed to a queue
		}
		b.block.Append(&rec)
		rec.Deadline = deadline
		p.bytes += size
		if r.sequencer != nil {
			p.countOnward(b, size)
		}
	}
}

// takeDelayed encodes the message for the internal queue of an x-delayed-message exchange, where it
// expires when it is due. It keeps the BCC header for routing at that time.
func (p *Publisher) takeDelayed(q *routing.Queue, rec block.Record) {
	rec.Deadline = rec.Arrived + exchange.Delay(p.props.view.Headers)
	rec.Properties = p.props.full
	at := p.slot(q)
	size, large := rec.Len(), len(rec.Body) >= block.LargeBody
	if !p.pending[at].block.Fits(&rec) {
		at = p.open(q)
	}
	b := &p.pending[at]
	if p.mode == ModeConfirm {
		b.note(p.seq)
	}
	if large {
		// never released: the target queues share the body without counting references
		p.buffer.Hold()
	}
	b.block.Append(&rec)
	p.bytes += size
}

// part seals the pending blocks when the sequencer changes. Later messages may reach the same
// queues by another path and must not join earlier blocks.
func (p *Publisher) part(sequencer *routing.Queue) {
	p.sequencer = sequencer
	p.sealed = len(p.pending)
	clear(p.byQueue)
	p.epoch++
}

// slot returns the position of the block that is being filled for q.
func (p *Publisher) slot(q *routing.Queue) int {
	if len(p.pending) < manyTargets {
		for i := len(p.pending) - 1; i >= p.sealed; i-- {
			if p.pending[i].queue == q {
				return i
			}
		}
		return p.open(q)
	}
	if len(p.byQueue) == 0 {
		if p.byQueue == nil {
			p.byQueue = make(map[*routing.Queue]int)
		}
		for i := p.sealed; i < len(p.pending); i++ {
			p.byQueue[p.pending[i].queue] = i
		}
	}
	if i, ok := p.byQueue[q]; ok {
		return i
	}
	return p.open(q)
}

// open starts a new block for q.
func (p *Publisher) open(q *routing.Queue) int {
	i := len(p.pending)
	p.blockable = p.blockable || q.BlocksPublishers()
	p.pending = append(p.pending, pendingBlock{queue: q, from: p.into})
	if len(p.byQueue) > 0 {
		p.byQueue[q] = i
	}
	return i
}
