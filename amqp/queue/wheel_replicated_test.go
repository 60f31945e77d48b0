package queue

import (
	"encoding/binary"
	"slices"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/block"
)

// TestReplicatedWheel has leaders fail with any part of their writes committed, while a node sends
// the same delayed messages again and the clock moves them to other slots. Each is due once.
func TestReplicatedWheel(t *testing.T) {
	t.Parallel()
	const start, step = int64(1) << 40, 30_000
	rapid.Check(t, func(t *rapid.T) {
		var now atomic.Int64
		now.Store(start)
		var due []uint64 // the runner's
		options := delaying(&now, &due)
		delay := rapid.SampledFrom([]int64{3*step + 1000, 3*step + 5000, 5 * step, 100 * step})
		publications := rapid.SliceOfN(rapid.SliceOfN(delay, 1, 4), 1, 4).Draw(t, "delays")
		send := func(q *Queue) (next uint64) {
			q.Begin()
			next = 1
			for _, delays := range publications {
				next = publishDelayed(q, next, start, delays...)
			}
			settled(q)
			return next
		}
		l := newEpochLog()
		q := leading(l, options)
		for range 3 {
			send(q)
			l.claim(100)
			next := l.end(rapid.IntRange(0, 8).Draw(t, "committed"))
			q.StepDown()
			now.Add(step)
			q, l = leading(next, options), next
		}
		defer q.StepDown()
		end := send(q)
		l.flush(q)
		now.Add(200 * step)
		q.call(func() {})
		l.flush(q)
		var got []uint64
		q.call(func() { got = slices.Sorted(slices.Values(due)) })
		if !slices.Equal(got, span(1, end)) {
			t.Fatalf("due: %v, want 1 to %d once each", got, end-1)
		}
	})
}

// TestReplicatedWheelAwaitsCommit has a message become due before it is committed. If it left then,
// the next leader would take it again.
func TestReplicatedWheelAwaitsCommit(t *testing.T) {
	t.Parallel()
	var now atomic.Int64
	now.Store(1 << 40)
	var due []uint64
	l := newEpochLog()
	q := leading(l, delaying(&now, &due))
	defer q.StepDown()
	q.Begin()
	publishDelayed(q, 1, now.Load(), 500)
	l.flush(q)
	publishDelayed(q, 2, now.Load(), 500)
	settled(q)
	now.Add(1000)
	q.call(func() {})
	settled(q)
	equal(t, "due before the commit", due, span(1, 2))
	l.flush(q)
	equal(t, "due after the commit", due, span(1, 3))
}

// delaying makes a queue of delayed messages that appends their ids to due.
func delaying(now *atomic.Int64, due *[]uint64) func(*Options) {
	return func(o *Options) {
		o.Delays, o.Now, o.Settings = true, now.Load, NoSettings
		o.Settings.DeadLetters = true
		o.Router.DeadLetter = func(l *DeadLetterBatch) {
			for _, letter := range l.Records {
				var r block.Record
				if _, err := block.Parse(letter.Record, letter.Tail, &r); err == nil {
					*due = append(*due, binary.BigEndian.Uint64(r.Body))
				}
			}
			l.Done()
		}
	}
}

// publishDelayed publishes messages whose ids and numbers begin at id, and returns the next one.
func publishDelayed(q *Queue, id uint64, at int64, delays ...int64) uint64 {
	p := &Publication{
		Batch:  &Batch{First: id, Last: id + uint64(len(delays)) - 1},
		Origin: &Origin{Publisher: true, Queue: 5, Run: 9, First: id, Open: 1},
	}
	for _, delay := range delays {
		p.Block.Append(&block.Record{Body: binary.BigEndian.AppendUint64(nil, id), Arrived: at, Deadline: at + delay})
		id++
	}
	p.Batch.Add()
	q.Publish(p)
	return id
}
