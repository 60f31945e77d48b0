package queue

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
)

// note is what consumers of AMQP 1.0 have said about a message when they returned it. Notes are not
// in the log, so they end with the engine.
type note struct {
	annotations []byte // an encoded map for later deliveries and the dead letter, or nil
	// correction turns attempts.total into the delivery count of AMQP 1.0, which leaves out
	// releases and exists in every type of queue.
	correction int32
}

// Bounds of the annotations in notes, in bytes: for a message, and for a queue.
const (
	MaxAnnotations      = 16 << 10
	MaxQueueAnnotations = 16 << 20
)

// editNotes calls edit for the note of each live message of r.
func (q *Queue) editNotes(r Range, edit func(*note)) {
	q.backlog.of(r.First).eachLive(r, func(b *memBlock, lo, hi uint32) {
		if b.notes == nil {
			b.notes = make(map[uint32]note)
		}
		var n note
		for i := lo; i <= hi; i++ {
			n = b.notes[i]
			edit(&n)
			b.notes[i] = n
		}
	})
}

// annotate returns false if a bound has kept the annotations from some message.
func (q *Queue) annotate(r Range, annotations []byte) (ok bool) {
	// The work for each message must be in proportion to what it keeps, which is bounded.
	annotations, ok = convert.MergeAnnotations(nil, annotations), true
	q.editNotes(r, func(n *note) {
		if !ok {
			return
		}
		merged := convert.MergeAnnotations(n.annotations, annotations)
		total := int(q.annotated) + len(merged) - len(n.annotations)
		if ok = len(merged) <= MaxAnnotations && total <= MaxQueueAnnotations; ok {
			n.annotations, q.annotated = merged, int32(total)
		}
	})
	return ok
}

// noteReturn corrects the delivery count of the messages that a metered consumer requeues.
func (q *Queue) noteReturn(r Range, how Outcome) {
	switch counted := q.opts.Replicated || q.set.fails(how); {
	case counted && how == Release:
		q.editNotes(r, func(n *note) { n.correction-- })
	case !counted && how != Release && how.byClient():
		q.editNotes(r, func(n *note) { n.correction++ })
	}
}

func (q *Queue) dropNotes(b *memBlock) {
	for _, n := range b.notes {
		q.annotated -= int32(len(n.annotations))
	}
	b.notes = nil
}

// addNoted adds the records of p, a piece of b, to c.batch one by one with their notes applied.
func (c *Consumer) addNoted(b *memBlock, p Piece) {
	for ; p.Count > 0; p.First, p.Count = p.First+1, p.Count-1 {
		n, one := b.notes[uint32(p.First-b.base)], p
		end := min(block.RecordLen(p.Records), len(p.Records))
		one.Records, p.Records = n.apply(p.Records[:end:end], p.Tail), p.Records[end:]
		one.Count, one.Bytes = 1, len(one.Records)+len(p.Tail)
		if c.Metered {
			one.Failures = uint32(max(0, int64(p.Failures)+int64(n.correction)))
		}
		c.batch = append(c.batch, one)
	}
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
