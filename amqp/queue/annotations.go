package queue

import (
	"bytes"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
)

// annotations is what consumers of AMQP 1.0 have added to a message when they returned
// it. The log keeps them as a state until the message's block is deleted.
type annotations struct {
	encoded []byte // a map for later deliveries and the dead letter
	stored  uint32 // size of the state, 0 if there is none
}

// annotator stores and bounds the annotations of a queue's messages. The runner owns it.
type annotator struct {
	q     *Queue
	bytes int32 // of all annotations in the queue's blocks
}

// Bounds of the annotations, in bytes: for a message, and for a queue.
const (
	MaxAnnotations      = 16 << 10
	MaxQueueAnnotations = 16 << 20
)

// The name of their state is block.NoteState, the subqueue from annotationsShift on, and the
// serial number.
const annotationsShift = 53

func isAnnotations(name uint64) bool { return name/block.NoteState == 1 }

func (b *memBlock) annotationsName(i uint32) uint64 {
	return block.NoteState | b.subqueue.number()<<annotationsShift | (b.base+uint64(i))&serialMask
}

func (an *annotator) storable() bool {
	return an.q.opts.Features.StoresAnnotations == nil || an.q.opts.Features.StoresAnnotations()
}

func (an *annotator) set(b *memBlock, i uint32, n annotations) {
	if b.annotations == nil {
		b.annotations = make(map[uint32]annotations)
	}
	an.bytes += int32(len(n.encoded) - len(b.annotations[i].encoded))
	b.annotations[i] = n
}

// query answers QueryAnnotate. A replicated queue answers after the commit, so that the
// caller repeats at the next leader what this one could not store.
func (an *annotator) query(r Query) (a Answer, err error) {
	q := an.q
	stored := make(chan error, 1)
	q.ask(true, func() {
		if q.life.ended() {
			stored <- q.life.refusal()
			return
		}
		a.Full = !an.add(r.Range, r.Annotations)
		if q.opts.Replicated {
			q.log.after(func(err error) { stored <- err })
		} else {
			stored <- nil
		}
	})
	return a, <-stored
}

// add returns false if a bound has kept the annotations from some message.
func (an *annotator) add(r Range, annotations []byte) (ok bool) {
	// The work for each message must be in proportion to what it keeps, which is bounded.
	annotations, ok = convert.MergeAnnotations(nil, annotations), true
	stores := an.q.opts.Durable && an.storable()
	an.q.backlog.of(r.First).eachLive(r, func(b *memBlock, lo, hi uint32) {
		for i := lo; i <= hi && ok; i++ {
			n := b.annotations[i]
			merged := convert.MergeAnnotations(n.encoded, annotations)
			ok = len(merged) <= MaxAnnotations && int(an.bytes)+len(merged)-len(n.encoded) <= MaxQueueAnnotations
			if !ok {
				return
			}
			n.encoded = merged
			if stores && b.persistent > 0 {
				an.store(b, i, &n)
			}
			an.set(b, i, n)
		}
	})
	return ok
}

// store writes n as promptly as an acknowledgement.
func (an *annotator) store(b *memBlock, i uint32, n *annotations) {
	name, size := b.annotationsName(i), uint32(len(n.encoded))
	op := &block.Op{Kind: block.OpState, Queue: an.q.opts.LogID, Desc: block.Desc{Base: name, Size: size},
		Records: n.encoded, Lazy: true}
	if n.stored > 0 && n.stored != size { // else it is the same key of the log
		op.Remove = []block.Desc{{Base: name, Size: n.stored}}
	}
	n.stored, op.Owner = size, annotationsOp{an.q, b, i}
	an.q.opts.Log.Submit(op)
}

// annotationsOp owns the write of the annotations of record i of b.
type annotationsOp struct {
	q *Queue
	b *memBlock
	i uint32
}

// Claim implements block.OpOwner.
func (annotationsOp) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner. It repeats a refused write while they are the same.
func (o annotationsOp) Done(op *block.Op, err error) {
	if err == nil || o.q.opts.Replicated {
		return
	}
	again := *op
	o.q.after(retryDelay, func() {
		if !o.q.life.ended() && bytes.Equal(o.b.annotations[o.i].encoded, again.Records) {
			o.q.opts.Log.Submit(&again)
		}
	})
}

func (an *annotator) drop(b *memBlock) {
	var remove []block.Desc
	for i, n := range b.annotations {
		an.bytes -= int32(len(n.encoded))
		if n.stored > 0 {
			remove = append(remove, block.Desc{Base: b.annotationsName(i), Size: n.stored})
		}
	}
	b.annotations = nil
	an.deleteStates(remove)
}

func (an *annotator) deleteStates(list []block.Desc) {
	if len(list) > 0 {
		an.q.log.flushDeletes() // a crash must not leave the messages without their annotations
		an.q.opts.Log.Submit(&block.Op{Kind: block.OpState, Queue: an.q.opts.LogID, Remove: list, Lazy: true})
	}
}

// recover applies the annotations among states to the recovered blocks. It deletes those that a crash
// or a failed write has left behind.
func (an *annotator) recover(states []block.State) {
	var stale []block.Desc
	for _, s := range states {
		if s.Desc.Base == block.BooksState {
			an.q.books.load(s.Value)
			continue
		}
		if !isAnnotations(s.Desc.Base) {
			continue
		}
		unused, sub := s.Desc, s.Desc.Base&^block.NoteState>>annotationsShift
		if offset := sub<<subqueueShift | s.Desc.Base&(1<<annotationsShift-1); sub < uint64(len(an.q.backlog.subqueues)) {
			an.q.backlog.of(offset).eachLive(Range{offset, offset}, func(b *memBlock, i, _ uint32) {
				unused.Size = b.annotations[i].stored
				an.set(b, i, annotations{s.Value, s.Desc.Size})
			})
		}
		if unused.Size > 0 {
			stale = append(stale, unused)
		}
	}
	an.deleteStates(stale)
}

// describe adds the annotations of present messages to the states of a handoff.
func (an *annotator) describe(states map[uint64][]byte) {
	if an.bytes == 0 || !an.storable() {
		return
	}
	for _, l := range an.q.backlog.subqueues {
		for at := range l.idx.len() {
			b := l.idx.at(at)
			for i, n := range b.annotations {
				if b.keeps(i) {
					states[b.annotationsName(i)] = n.encoded
				}
			}
		}
	}
}

// byOffset returns the annotations of all present messages.
func (an *annotator) byOffset() map[uint64][]byte {
	if an.bytes == 0 {
		return nil
	}
	all := map[uint64][]byte{}
	for _, l := range an.q.backlog.subqueues {
		l.eachBlock(l.all(), func(b *memBlock, _, _ uint32) { b.listAnnotations(all) })
	}
	return all
}

// listAnnotations adds the annotations of the present messages of b to a map by offset.
func (b *memBlock) listAnnotations(to map[uint64][]byte) {
	for i, n := range b.annotations {
		if b.keeps(i) {
			to[b.base+uint64(i)] = n.encoded
		}
	}
}

// addAnnotated adds the records of p, a piece of b, to c.batch one by one with their annotations
// applied, and those in more.
func (c *Consumer) addAnnotated(b *memBlock, p Piece, more []byte) {
	for ; p.Count > 0; p.First, p.Count = p.First+1, p.Count-1 {
		n, one := b.annotations[uint32(p.First-b.base)].with(more), p
		end := min(block.RecordLen(p.Records), len(p.Records))
		one.Records, p.Records = n.apply(p.Records[:end:end], p.Tail), p.Records[end:]
		one.Count, one.Bytes = 1, len(one.Records)+len(p.Tail)
		c.batch = append(c.batch, one)
	}
}

// with returns n with more annotations, which may be nil.
func (n annotations) with(more []byte) annotations {
	if more != nil {
		n.encoded = convert.MergeAnnotations(n.encoded, more)
	}
	return n
}

// deliveryTime returns the time until which a consumer has put off record i, or 0.
func (b *memBlock) deliveryTime(i uint32, how Outcome) int64 {
	if n, ok := b.annotations[i]; ok && (how == Requeue || how == Release) {
		return convert.DeliveryTime(n.encoded)
	}
	return 0
}

// apply returns an encoded record with the annotations. The tail stays apart.
func (n annotations) apply(record, tail []byte) []byte {
	if n.encoded == nil {
		return record
	}
	var r block.Record
	if _, err := block.Parse(record, tail, &r); err != nil {
		return record // its receiver reports the damage
	}
	convert.Annotate(&r, n.encoded)
	if tail != nil {
		return block.AppendRecordHead(nil, &r, len(tail))
	}
	return block.AppendRecord(nil, &r)
}
