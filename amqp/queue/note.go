package queue

import (
	"bytes"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
)

// note holds the annotations that consumers of AMQP 1.0 have added to a message when they returned
// it. The log keeps each note as a state until the message's block is deleted.
type note struct {
	annotations []byte // an encoded map for later deliveries and the dead letter
	stored      uint32 // size of the state, 0 if there is none
}

// Bounds of the annotations in notes, in bytes: for a message, and for a queue.
const (
	MaxAnnotations      = 16 << 10
	MaxQueueAnnotations = 16 << 20
)

// The name of a note's state is block.NoteState, the subqueue from noteShift on, and the serial number.
const noteShift = 53

func isNote(name uint64) bool { return name/block.NoteState == 1 }

func (b *memBlock) noteName(i uint32) uint64 {
	return block.NoteState | b.subqueue.number()<<noteShift | (b.base+uint64(i))&serialMask
}

func (q *Queue) storesNotes() bool { return q.opts.StoresNotes == nil || q.opts.StoresNotes() }

func (q *Queue) setNote(b *memBlock, i uint32, n note) {
	if b.notes == nil {
		b.notes = make(map[uint32]note)
	}
	q.annotated += int32(len(n.annotations) - len(b.notes[i].annotations))
	b.notes[i] = n
}

// queryAnnotate answers QueryAnnotate. A replicated queue answers after the commit, so that the
// caller repeats at the next leader what this one could not store.
func (q *Queue) queryAnnotate(r Query) (a Answer, err error) {
	stored := make(chan error, 1)
	q.ask(true, func() {
		if q.ended() {
			stored <- q.closed()
		} else if a.Full = !q.annotate(r.Range, r.Annotations); q.opts.Replicated {
			q.log.after(func(err error) { stored <- err })
		} else {
			stored <- nil
		}
	})
	return a, <-stored
}

// annotate returns false if a bound has kept the annotations from some message.
func (q *Queue) annotate(r Range, annotations []byte) (ok bool) {
	// The work for each message must be in proportion to what it keeps, which is bounded.
	annotations, ok = convert.MergeAnnotations(nil, annotations), true
	stores := q.opts.Durable && q.storesNotes()
	q.backlog.of(r.First).eachLive(r, func(b *memBlock, lo, hi uint32) {
		for i := lo; i <= hi && ok; i++ {
			n := b.notes[i]
			merged := convert.MergeAnnotations(n.annotations, annotations)
			if ok = len(merged) <= MaxAnnotations && int(q.annotated)+len(merged)-len(n.annotations) <= MaxQueueAnnotations; !ok {
				return
			}
			if n.annotations = merged; stores && b.persistent > 0 {
				q.storeNote(b, i, &n)
			}
			q.setNote(b, i, n)
		}
	})
	return ok
}

// storeNote writes n as promptly as an acknowledgement.
func (q *Queue) storeNote(b *memBlock, i uint32, n *note) {
	name, size := b.noteName(i), uint32(len(n.annotations))
	op := &block.Op{Kind: block.OpState, Queue: q.opts.LogID, Desc: block.Desc{Base: name, Size: size}, Records: n.annotations, Lazy: true}
	if n.stored > 0 && n.stored != size { // else it is the same key of the log
		op.Remove = []block.Desc{{Base: name, Size: n.stored}}
	}
	n.stored, op.Owner = size, noteOp{q, b, i}
	q.opts.Log.Submit(op)
}

// noteOp owns the write of the note of record i of b.
type noteOp struct {
	q *Queue
	b *memBlock
	i uint32
}

// Claim implements block.OpOwner.
func (noteOp) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner. It repeats a refused write while the note is the same.
func (o noteOp) Done(op *block.Op, err error) {
	if err == nil || o.q.opts.Replicated {
		return
	}
	again := *op
	o.q.after(retryDelay, func() {
		if !o.q.ended() && bytes.Equal(o.b.notes[o.i].annotations, again.Records) {
			o.q.opts.Log.Submit(&again)
		}
	})
}

func (q *Queue) dropNotes(b *memBlock) {
	var remove []block.Desc
	for i, n := range b.notes {
		if q.annotated -= int32(len(n.annotations)); n.stored > 0 {
			remove = append(remove, block.Desc{Base: b.noteName(i), Size: n.stored})
		}
	}
	b.notes = nil
	q.deleteNotes(remove)
}

func (q *Queue) deleteNotes(list []block.Desc) {
	if len(list) > 0 {
		q.log.flushDeletes() // a crash must not leave the messages without their notes
		q.opts.Log.Submit(&block.Op{Kind: block.OpState, Queue: q.opts.LogID, Remove: list, Lazy: true})
	}
}

// recoverNotes applies the notes among states to the recovered blocks. It deletes those that a crash
// or a failed write has left behind.
func (q *Queue) recoverNotes(states []block.State) {
	var stale []block.Desc
	for _, s := range states {
		if s.Desc.Base == block.BooksState {
			q.books.load(s.Value)
			continue
		}
		if !isNote(s.Desc.Base) {
			continue
		}
		unused, sub := s.Desc, s.Desc.Base&^block.NoteState>>noteShift
		if offset := sub<<subqueueShift | s.Desc.Base&(1<<noteShift-1); sub < uint64(len(q.backlog.subqueues)) {
			q.backlog.of(offset).eachLive(Range{offset, offset}, func(b *memBlock, i, _ uint32) {
				unused.Size = b.notes[i].stored
				q.setNote(b, i, note{s.Value, s.Desc.Size})
			})
		}
		if unused.Size > 0 {
			stale = append(stale, unused)
		}
	}
	q.deleteNotes(stale)
}

// describeNotes adds the notes of live messages to the states of a handoff.
func (q *Queue) describeNotes(states map[uint64][]byte) {
	if q.annotated == 0 || !q.storesNotes() {
		return
	}
	for _, l := range q.backlog.subqueues {
		for at := range l.idx.len() {
			b := l.idx.at(at)
			for i, n := range b.notes {
				if !b.acked.has(i) {
					states[b.noteName(i)] = n.annotations
				}
			}
		}
	}
}

// addNoted adds the records of p, a piece of b, to c.batch one by one with their notes applied,
// and the annotations in more.
func (c *Consumer) addNoted(b *memBlock, p Piece, more []byte) {
	for ; p.Count > 0; p.First, p.Count = p.First+1, p.Count-1 {
		n, one := b.notes[uint32(p.First-b.base)].with(more), p
		end := min(block.RecordLen(p.Records), len(p.Records))
		one.Records, p.Records = n.apply(p.Records[:end:end], p.Tail), p.Records[end:]
		one.Count, one.Bytes = 1, len(one.Records)+len(p.Tail)
		c.batch = append(c.batch, one)
	}
}

// with returns n with more annotations, which may be nil.
func (n note) with(more []byte) note {
	if more != nil {
		n.annotations = convert.MergeAnnotations(n.annotations, more)
	}
	return n
}

// deliveryTime returns the time until which a consumer has put off record i, or 0.
func (b *memBlock) deliveryTime(i uint32, how Outcome) int64 {
	if n, ok := b.notes[i]; ok && (how == Requeue || how == Release) {
		return convert.DeliveryTime(n.annotations)
	}
	return 0
}

// apply returns an encoded record with the note's annotations. The tail stays apart.
func (n note) apply(record, tail []byte) []byte {
	if n.annotations == nil {
		return record
	}
	var r block.Record
	if _, err := block.Parse(record, tail, &r); err != nil {
		return record // its receiver reports the damage
	}
	if convert.Annotate(&r, n.annotations); tail != nil {
		return block.AppendRecordHead(nil, &r, len(tail))
	}
	return block.AppendRecord(nil, &r)
}
