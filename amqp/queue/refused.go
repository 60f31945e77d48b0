package queue

import (
	"cmp"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/planted"
)

// When the log refuses a segment of a classic queue, clients get a nack and publish again. The
// broker's own messages (waiter.kept) have nobody to do that. So the queue repeats their write, and
// answers their source only once they are stored or consumed. The source keeps its copy until then,
// and bounds what it has in flight.
//
// The write of a client's message with a deduplication key is repeated too, after the nack. The
// message stays in the queue, so its key must stay as well, and it is not delivered before both are stored.

// patientWrites is after how many refusals the records of a segment are delivered from memory. Their
// source frees its space only when it is answered, so consumers may be the only way to make room.
const patientWrites = 5

// refusedWrites exists from the first refusal until no segment is left to repeat and the log has
// stored one again. The runner owns it.
type refusedWrites struct {
	resting []*segment // not with the log; a timer runs while there are any
	count   int        // neither stored nor withdrawn
	lasting bool       // a segment has reached patientWrites, and none was stored since
}

// refusing reports whether a refused segment has yet to be stored.
func (lw *logWriter) refusing() bool { return lw.refused != nil && lw.refused.count > 0 }

// repeats reports whether a refused write of s must be repeated.
func (s *segment) repeats() bool {
	return !s.q.opts.Replicated && !planted.On(planted.ForgetRefusals) && (s.keys != nil || s.holdsUpSource())
}

// holdsUpSource reports whether another queue keeps records of s until it is answered.
func (s *segment) holdsUpSource() bool {
	return slices.ContainsFunc(s.waiters, func(w waiter) bool { return w.kept })
}

// setAside prepares s for another write after the log has refused op. It returns the waiters to
// answer now. It runs on the log's goroutine.
func (s *segment) setAside(op *block.Op) (refused []waiter) {
	if !s.repeated {
		postponeNumbers(op.With)
	}
	var kept []waiter
	for _, w := range s.waiters {
		if w.kept {
			kept = append(kept, waiter{batch: w.batch, seqs: w.seqs, kept: true})
			w.batch = nil // only its budget returns
		}
		refused = append(refused, w)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters, s.with, s.repeated = kept, op.With, true
	return refused
}

// segmentRefused is segmentDone for a segment that was set aside. The segment stays in flight for
// its block, and can be withdrawn like any unclaimed one.
func (lw *logWriter) segmentRefused(s *segment) {
	q, b := lw.q, s.blk
	if lw.refused == nil {
		lw.refused = new(refusedWrites)
	}
	r := lw.refused
	if s.refusals == 0 {
		r.count++
		q.origins.unstored()
	}
	s.refusals = min(s.refusals+1, patientWrites)
	s.mu.Lock()
	s.state = segmentClosed
	s.mu.Unlock()
	if b.open == s {
		b.open = nil
	}
	switch {
	case b.dead || q.life.deleted():
		s.end(nil)
		return
	case q.life.ended():
		s.end(s.err)
		return
	}
	if s.keys != nil {
		s.keys.answer(s.err)
	}
	if q.due(&lw.unstoredTold) {
		q.logError("messages could not be stored, and the write is repeated", b, s.err)
	}
	if r.lasting = r.lasting || s.refusals == patientWrites && s.holdsUpSource(); r.lasting && s.awaited {
		b.subqueue.written(s)
	}
	if r.resting = append(r.resting, s); len(r.resting) == 1 {
		q.after(retryDelay, lw.writeAgain)
	}
	if b.deadLettering.countRange(s.first, s.first+s.n-1) == 0 {
		lw.cancelSettled(b, s.first, s.first)
	}
}

// writeAgain submits the refused segments, oldest first.
func (lw *logWriter) writeAgain() {
	r := lw.refused
	if r == nil {
		return
	}
	list := r.resting
	r.resting = nil
	slices.SortFunc(list, func(a, b *segment) int { return cmp.Compare(a.desc.Base, b.desc.Base) })
	for _, s := range list {
		if !lw.q.life.ended() && !s.Withdrawn() {
			s.op.Due = 0
			s.submit(block.OpPut, nil)
		}
	}
}

// accepted notes that the log has stored s.
func (lw *logWriter) accepted(s *segment) {
	r := lw.refused
	if s.refusals > 0 {
		r.count--
	}
	if r.lasting = false; r.count == 0 {
		lw.refused = nil
	}
}

// withdrawRefused does for a refused segment that ends with err what its write would have done.
func (lw *logWriter) withdrawRefused(s *segment, err error) {
	q := lw.q
	lw.refused.count--
	settleNumbers(s.with, err)
	if s.keys != nil {
		q.deduplicator.stopStoring(s, err)
	}
	if s.awaited {
		q.post(&item{fn: func() { // the caller may be iterating over the subqueue
			if !q.life.ended() {
				s.blk.subqueue.written(s)
			}
		}})
	}
}
