package queue

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
)

// Fate says why a message did not enter a queue, or left it without an acknowledgement.
type Fate uint8

// The fates. The first ones are the reasons for dead letters.
const (
	FateRejected  = Fate(deadletter.Rejected) // reported only without a dead-letter exchange
	FateExpired   = Fate(deadletter.Expired)
	FateOverflow  = Fate(deadletter.MaxLen)
	FateExhausted = Fate(deadletter.DeliveryLimit)
)

// The other fates.
const (
	FateRefused = FateExhausted + 1 + iota
	FateDuplicate
	FatePurged
	FateDeleted // with its queue
	FateDamaged
)

// Observer learns what only the engine knows of its messages. The runner calls it, so it must not
// block. Slices are valid during a call.
type Observer interface {
	// Active reports whether the other methods are worth calling.
	Active() bool
	// Enqueued reports new messages, which may not be stored yet.
	Enqueued(Piece)
	// Declined reports a message that got no offset.
	Declined(why Fate, properties []byte)
	// Left reports messages that the queue will not deliver any more.
	Left(why Fate, offsets Range)
}

// All yields the offsets and records of p, up to a damaged one.
func (p *Piece) All(yield func(uint64, block.Record) bool) {
	rest := p.Records
	for i := range uint64(p.Count) {
		var r block.Record
		n, err := block.Parse(rest, p.Tail, &r)
		if err != nil || !yield(p.First+i, r) {
			return
		}
		rest = rest[min(n, len(rest)):]
	}
}

// fates tells Options.Observer what becomes of messages. Only the runner uses it.
type fates struct{ q *Queue }

func (f *fates) observed() bool { return f.q.opts.Observer != nil && f.q.opts.Observer.Active() }

// enqueued reports the records that are about to be appended to l.
func (f *fates) enqueued(l *subqueue, b *block.Block) {
	if f.observed() {
		f.q.opts.Observer.Enqueued(Piece{Records: b.Records, Tail: b.Tail, First: l.next, Count: b.Count})
	}
}

func (f *fates) declined(why Fate, r *block.Record) {
	if f.observed() {
		f.q.opts.Observer.Declined(why, r.Properties)
	}
}

func (f *fates) discarded(reason deadletter.Reason, r run) {
	if f.observed() && (reason != deadletter.Rejected || !f.q.set.DeadLetters) {
		f.q.opts.Observer.Left(Fate(reason), r.blk.offsets(r.lo, r.hi))
	}
}

// left reports the messages of r that are not gone yet.
func (f *fates) left(why Fate, r Range) {
	if f.observed() {
		f.q.backlog.of(r.First).eachLive(r, func(b *memBlock, lo, hi uint32) {
			f.q.opts.Observer.Left(why, b.offsets(lo, hi))
		})
	}
}

// deleted reports all messages of a queue that is being deleted.
func (f *fates) deleted() {
	for _, l := range f.q.backlog.subqueues {
		if l.idx.len() > 0 {
			f.left(FateDeleted, Range{l.idx.at(0).base, l.next - 1})
		}
	}
}
