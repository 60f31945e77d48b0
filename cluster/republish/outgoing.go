package republish

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/routing"
)

// Outgoing collects messages into blocks for their target queues.
type Outgoing struct {
	// Batch is done when all queues have answered.
	Batch *queue.Batch
	// Parts are the blocks, in the order in which they are published.
	Parts []Part

	numbered bool // the messages of a part must have consecutive indexes
	next     int  // index after the last message added
}

// Part is a block of messages of one priority for one queue.
type Part struct {
	To       *routing.Queue
	Block    block.Block
	Seqs     []uint64 // see queue.Publication.Seqs; set by the caller if needed
	priority uint8
	first    int   // index of the first message
	damaged  int   // damaged messages skipped just before first
	only     []int // indexes of the messages that have no other target
}

// Add appends r to the current block for the queue to. letter is the message's index in the
// source's batch, and only says that it has no other target. The Part is valid until the next call.
func (o *Outgoing) Add(to *routing.Queue, r *block.Record, letter int, only bool) *Part {
	if !only {
		r.MarkCopies(2)
	}
	if to.History() && r.Deadline != 0 {
		lasting := *r
		lasting.Deadline = 0
		r = &lasting
	}
	if to.Delays() {
		late := *r
		late.Deadline = late.Arrived + delayOf(r)
		r = &late
	}
	part := o.part(to, r, letter)
	part.Block.Append(r)
	o.next = letter + 1
	if only && !to.Tapped() {
		part.only = append(part.only, letter)
	}
	return part
}

// part returns the queue's last part if r fits there, and otherwise a new one.
func (o *Outgoing) part(to *routing.Queue, r *block.Record, letter int) *Part {
	for i := len(o.Parts) - 1; i >= 0; i-- {
		p := &o.Parts[i]
		if p.To != to {
			continue
		}
		if o.numbered && p.first+p.Block.Count != letter {
			break // one in between was damaged
		}
		if p.Block.Fits(r) && p.priority == r.Priority {
			return p
		}
		break
	}
	o.Parts = append(o.Parts, Part{To: to, priority: r.Priority, first: letter, damaged: letter - o.next})
	return &o.Parts[len(o.Parts)-1]
}

// batch returns a batch for this part alone. It numbers messages by their indexes and reports its
// outcome to whole.
func (p *Part) batch(whole *queue.Batch) *queue.Batch {
	b := &queue.Batch{First: uint64(p.first), Last: uint64(p.first + p.Block.Count - 1), Complete: func(b *queue.Batch) {
		if b.Lost() {
			whole.Lose()
		}
		if b.Unstored() {
			whole.SetUnstored()
		}
		whole.Refuse(b.Refused()...)
		whole.Done()
	}}
	b.Add()
	return b
}

// delayOf returns the delay in milliseconds that the headers of r ask for.
func delayOf(r *block.Record) int64 {
	var view wire.PropertyView
	if wire.ScanProperties(r.Properties, &view) != nil {
		return 0
	}
	return exchange.Delay(view.Headers)
}
