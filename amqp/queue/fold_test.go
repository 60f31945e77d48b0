package queue

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
)

// trickled returns a paged-out backlog whose messages were committed one by one, and the bytes that
// it has written.
func trickled(t *testing.T, messages uint64, size int) (q *Queue, l *scriptLog, written int) {
	l = newScriptLog()
	l.mergeBelow = 1 << 10
	l.fail = func(op *block.Op) error {
		written += len(op.Records)
		return nil
	}
	q = long(l, Settings{MaxLength: None, MaxBytes: None}, nil)
	t.Cleanup(q.Drop)
	for id := range messages {
		publish(q, id, id+1, size, true)
		l.flush(q)
	}
	l.heal()
	return q, l, written
}

func TestBacklogIsWrittenOnceAndFolded(t *testing.T) {
	const messages, size = 600, 4096
	q, l, written := trickled(t, messages, size)
	if written > messages*size*11/10 {
		t.Errorf("%d bytes of messages were written as %d", messages*size, written)
	}
	recovered := New(Options{ID: 2, Durable: true, Log: newScriptLog(), Recovered: l.recovered(true)})
	defer recovered.Drop()
	for _, q := range []*Queue{q, recovered} {
		segments := 0
		q.call(func() {
			for _, b := range q.backlog.subqueues[0].idx.blocks {
				segments += len(b.segs)
			}
		})
		if most := (aheadBlocks + 1) * block.TargetLen / size; segments > most {
			t.Errorf("queue %d has %d segments in memory, want at most %d", q.ID(), segments, most)
		}
	}
	s := newSink()
	consume(t, q, s)
	l.flush(q)
	equal(t, "delivered", s.taken(), span(0, messages))
}

func TestSettledSegmentsLeaveTheLog(t *testing.T) {
	const messages = 301 // the last begins a block
	q, l, _ := trickled(t, messages, 4096)
	s := newSink()
	c := consume(t, q, s)
	l.flush(q)
	var old []uint64
	for id := range uint64(messages) {
		if id%10 == 3 {
			old = append(old, id)
		} else {
			ack(q, c, id, id)
		}
	}
	q.call(q.log.flushAcked)
	l.flush(q)
	if n := len(l.recovered(true).Blocks); n != len(old) {
		t.Errorf("the log has %d blocks for %d messages", n, len(old))
	}
	saved, err := q.Save(t.Context(), nil, func(b *SavedBlock) error {
		for i := range uint64(b.Count) {
			if block.IsBlank(skipRecords(b.Records, i)) {
				t.Errorf("the backup has a blank at %d", b.Base+i)
			}
		}
		return nil
	}, func(SavedRun) {})
	if err != nil || saved.Lost > 0 {
		t.Errorf("the backup: %+v, %v", saved, err)
	}
	for _, id := range old {
		q.Settle(&Settlement{Consumer: c, Outcome: Requeue, Ranges: []Range{{id, id}}})
	}
	l.flush(q)
	got := s.taken()
	equal(t, "redelivered", got[len(got)-len(old):], old)
}

// Damage can take a bitmap after the log has thinned its block.
func TestBlankIsNeverDelivered(t *testing.T) {
	l := newScriptLog()
	q := New(Options{ID: 1, Durable: true, Log: l})
	publish(q, 1, 4, 16, true)
	l.flush(q)
	recovered := l.recovered(false)
	q.Drop()
	l.flush(q)
	l.gone[0] = []uint64{0b010}
	q = New(Options{ID: 1, Durable: true, Log: l, Recovered: recovered})
	defer q.Drop()
	s := newSink()
	consume(t, q, s)
	l.flush(q)
	equal(t, "delivered", s.taken(), []uint64{1, 3})
}

// One target has stored its dead letter, and another target keeps the batch waiting.
func TestMovedDeadLetterIsNoDamage(t *testing.T) {
	l := newScriptLog()
	var batch *DeadLetterBatch
	q := long(l, Settings{MaxLength: None, MaxBytes: None}, func(b *DeadLetterBatch) {
		batch = b
		l.Submit(b.Source([]int{0})[0])
	})
	defer q.Drop()
	c := consume(t, q, newSink())
	publish(q, 0, 4, 16, true)
	l.flush(q)
	expectBlank := func(when string, want bool) {
		t.Helper()
		l.flush(q)
		var j *loadJob
		q.call(func() { j = newLoadJob(q.backlog.subqueues[0].idx.at(0)) })
		j.run(l, q.LogID())
		if blank := block.IsBlank(j.buf); j.damage != nil || blank != want {
			t.Errorf("%s: blank %t, want %t; damage: %v", when, blank, want, j.damage)
		}
	}
	q.Settle(&Settlement{Consumer: c, Outcome: Drop, Ranges: []Range{{0, 1}}})
	expectBlank("after the target's bitmap", false)
	ack(q, c, 2, 2)
	q.call(q.log.flushAcked)
	expectBlank("after the queue's bitmap", false)
	batch.Done()
	q.call(q.log.flushAcked)
	expectBlank("after the batch", true)
}
