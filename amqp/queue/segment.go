package queue

import (
	"sync"

	"github.com/brokerd/brokerd/amqp/block"
)

// segment is a run of records of one memBlock that the log stores as one block. It grows with the
// memBlock until the log claims it, that is, begins to write it. If all its records are settled
// before that, it is cancelled and never written.
//
// The log owns op from Submit to Done, and the runner must not touch it. So the growing content is
// kept in separate fields, which Claim copies into op.
//
// mu guards the fields that Claim reads, from state to segmentWrite.notes. Apart from state and what setAside
// changes, only the runner writes them, so it reads them without the lock. They do not change between
// Claim and Done.
type segment struct {
	mu    sync.Mutex
	state segmentState
	// repeated is set by the first Done that sets the segment aside. with is complete from then on.
	repeated bool
	desc     block.Desc
	*segmentWrite

	// The runner owns the remaining fields.
	q        *Queue
	blk      *memBlock
	first    uint32 // index of the first record in blk
	n        uint32
	pos      int    // byte position of the first record
	goneN    uint32 // bits in the last bitmap that writeAcked submitted
	stored   bool
	marked   bool  // an OpGone for it was submitted
	awaited  bool  // deliveries wait for its write, see withheld
	lingers  bool  // its write waits, see linger.go
	refusals uint8 // of its write, up to patientWrites
	log      *ackedBitmap
}

// segmentWrite is what a segment needs until it is stored. The rest stays in memory as long as its
// messages wait.
type segmentWrite struct {
	records   []byte
	waiters   []waiter
	with      []*block.Op
	keys      *segmentKeys   // deduplication keys stored with the records, or nil
	notes     []sequenceNote // sender numbers stored with the records
	op        block.Op
	buffer    *block.Buffer // backs op.Tail until Done or end, or nil
	err       error         // Done sets it before it notifies the runner
	completed item          // notifies the runner without an allocation
	// merged holds the segments that this one replaces, until it is stored.
	merged []*segment
}

// noWrite is shared by all stored segments, and never changes.
var noWrite = new(segmentWrite)

type segmentState uint8

const (
	segmentOpen segmentState = iota // growing, not claimed
	segmentClaimed
	segmentCancelled
	segmentClosed // not claimed, but must not grow any more
)

// waiter is a publication that waits for its confirm.
type waiter struct {
	batch *Batch
	seqs  []uint64 // to refuse if the log fails; nil means the whole batch
	flow  Flow
	bytes int
	// source is stored in one transaction with the publication, see Publication.Source.
	source []*block.Op
	// kept means that the sender is the broker, which keeps the records until batch completes.
	kept bool
}

func (w *waiter) waits() bool { return w.batch != nil || w.flow != nil }

func (w *waiter) done(err error) {
	if w.batch != nil {
		if err != nil {
			if err == ErrUnavailable {
				w.batch.Lose()
			} else {
				w.batch.SetUnstored()
			}
			if w.seqs != nil {
				w.batch.Refuse(w.seqs...)
			} else {
				w.batch.refuseAll()
			}
		}
		w.batch.Done()
	}
	if w.flow != nil {
		w.flow.Done(w.bytes)
	}
}

// submit hands the segment to the log as an op of the given kind.
func (s *segment) submit(kind block.OpKind, remove []block.Desc) {
	s.buffer = s.blk.buffer
	s.buffer.Hold()
	s.op = block.Op{
		Kind: kind, Queue: s.q.opts.LogID, Desc: s.desc, Records: s.records, Tail: s.blk.tail, Remove: remove, Owner: s,
		Due: s.op.Due, Lazy: s.op.Lazy,
	}
	if s.lingers {
		s.op.Records = nil // until Claim: the log may keep a withdrawn op for long
	}
	s.q.opts.Log.Submit(&s.op)
}

// Claim implements block.OpOwner.
func (s *segment) Claim(op *block.Op) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == segmentCancelled {
		return false
	}
	s.state = segmentClaimed
	op.Desc, op.Records = s.desc, s.records
	for _, w := range s.with {
		if w.Owner == nil || w.Owner.Claim(w) {
			op.With = append(op.With, w)
		}
	}
	if s.repeated {
		return true
	}
	op.With = claimNumbers(op.With)
	if s.keys != nil {
		op.With = append(op.With, s.q.deduplicator.journal.Op(s.keys.record, s.keys.entries))
	}
	for i := range s.notes {
		op.With = append(op.With, s.notes[i].op(s.q.opts.LogID))
	}
	return true
}

// Refused implements block.RefusalOwner.
func (s *segment) Refused(op *block.Op) {
	for _, w := range op.With {
		if o, ok := w.Owner.(*ackedOp); ok {
			o.undo()
		}
	}
}

// Done implements block.OpOwner. Publishers are answered from here, without waiting for the runner.
func (s *segment) Done(op *block.Op, err error) {
	s.buffer.Done()
	s.buffer = nil // the segment stays in memory when its block is paged out
	if err != nil {
		s.Refused(op)
	}
	waiters := s.waiters
	if err != nil && s.repeats() {
		waiters = s.setAside(op)
	} else {
		settleNumbers(op.With, err)
	}
	if err != nil && s.q.opts.Replicated && !s.desc.Spill {
		err = ErrUnavailable // they may still commit; the next leader knows
	}
	s.err = err
	// Push before confirming, so that the runner knows of the commit before the publisher's next
	// request.
	s.completed.seg = s
	s.q.in.push(&s.completed)
	for i := range waiters {
		waiters[i].done(err)
	}
	s.q.ensureRunner()
}

// extend adds the records of p that were appended to blk since the segment was made. It returns
// false if the segment can grow no more.
func (s *segment) extend(added, persistent uint32, bodies int64, minDeadline int64, records []byte, w waiter,
	p *Publication) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != segmentOpen {
		return false
	}
	s.n += added
	d := &s.desc
	d.Count += added
	d.Persistent += persistent
	d.Bodies += uint32(bodies)
	d.Size = uint32(len(records))
	d.MinDeadline = earlier(d.MinDeadline, minDeadline)
	s.records = records
	s.with = append(s.with, w.source...)
	if w.waits() {
		s.waiters = append(s.waiters, w)
	}
	s.keepWith(p)
	return true
}

// keepWith adds the keys and sender numbers of p to the segment, which must be unclaimed.
func (s *segment) keepWith(p *Publication) {
	if p.fresh != nil {
		s.remember(p.fresh)
	}
	if p.numbers != nil {
		s.note(p.numbers)
	}
}

// markAcked notes that a bitmap was submitted for s. The bitmap names s by its description, so s
// must not grow any more.
func (s *segment) markAcked() {
	s.marked = true
	if s.blk.open == s {
		s.close()
		s.blk.open = nil
	}
}

// close keeps the segment from growing.
func (s *segment) close() {
	s.mu.Lock()
	if s.state == segmentOpen {
		s.state = segmentClosed
	}
	s.mu.Unlock()
}

// cancel withdraws a segment whose records are all gone, and confirms them. It returns false if the
// log has claimed the segment. Unless the log has refused it before, it also does if keys or numbers
// must be stored with it, or if it is awaited or replicated.
func (s *segment) cancel() bool {
	return (s.refusals > 0 || s.keys == nil && !s.awaited && (!s.q.opts.Replicated || s.desc.Spill) && !s.numbered()) && s.end(nil)
}

// end withdraws any unclaimed segment and answers its publishers with err.
func (s *segment) end(err error) bool {
	s.mu.Lock()
	if s.state == segmentClaimed || s.state == segmentCancelled {
		s.mu.Unlock()
		return false
	}
	s.state = segmentCancelled
	s.records = nil
	s.mu.Unlock()
	s.buffer.Done()
	if s.refusals > 0 {
		s.q.log.withdrawRefused(s, err)
	}
	if len(s.waiters) == 1 && s.n == 1 && s.waiters[0].batch != nil && s.q.may(operate) && !crowded() {
		s.waiters[0].batch.SetInline()
	}
	for i := range s.waiters {
		s.waiters[i].done(err)
	}
	if s.keys != nil {
		s.keys.answer(err)
	}
	return true
}

// live returns how many records of the segment are not settled.
func (s *segment) live() uint32 {
	return s.n - s.blk.acked.countRange(s.first, s.first+s.n-1)
}
