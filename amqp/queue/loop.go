package queue

import "github.com/brokerd/brokerd/amqp/msgstat"

// suspect is the one message that a queue watches for a redelivery loop. Watching one costs no
// memory per message, so it also works for a classic queue that counts no attempts.
type suspect struct {
	blk      *memBlock // nil if there is no suspect
	index    uint32
	requeues uint32
	misses   uint32 // requeues of other messages since its last one
}

// suspectPatience is how many more misses than there are messages in flight clear a suspect.
// A consumer is just holding it then.
const suspectPatience = 100

// watch notes that the records [lo, hi] of b were requeued.
func (s *suspect) watch(b *memBlock, lo, hi uint32) {
	q := b.subqueue.q
	if s.blk == b && lo <= s.index && s.index <= hi {
		s.requeues, s.misses = max(s.requeues, s.requeues+1), 0
		return
	}
	s.misses++
	requeues := max(b.attemptsOf(lo).total(), 1)
	if requeues > s.requeues || int(s.misses) > q.backlog.unackedN+q.retries.count+suspectPatience || s.gone() {
		*s = suspect{blk: b, index: lo, requeues: requeues}
	}
}

func (s *suspect) gone() bool { return s.blk == nil || s.blk.dead || s.blk.acked.has(s.index) }

// Looping returns a message that is still in the queue after more than limit requeues, with that
// number in Failures, or nil if it knows of none. The record is empty if it cannot be read. It does
// not wake a queue that has redelivered nothing.
func (q *Queue) Looping(limit uint32) (m *Peeked) {
	if q.Totals()[msgstat.Redelivered] == 0 {
		return nil
	}
	q.callIfAlive(func() {
		if s := q.suspect; !s.gone() && s.requeues > limit {
			m = s.blk.describe(s.index, s.requeues)
		}
	})
	q.readLooping(m)
	return m
}

// describe returns record i of b, which was requeued that often, without its content.
func (b *memBlock) describe(i, requeues uint32) *Peeked {
	return &Peeked{Offset: b.base + uint64(i), Priority: b.subqueue.priority(), Redelivered: true, Failures: requeues}
}

// readLooping sets m.Record if it can be read. m may be nil.
func (q *Queue) readLooping(m *Peeked) {
	if m == nil {
		return
	}
	reader := blockReader{q, "a report on a loop"}
	if r, err := reader.record(m.Offset); err == nil && r != nil {
		m.Record = *r
	}
}
