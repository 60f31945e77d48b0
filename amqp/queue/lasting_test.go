package queue

import (
	"testing"
	"time"
)

// Delivery counts and rejections hold for each following engine, however that gets the queue.
func TestSettlementsOutliveTheEngine(t *testing.T) {
	j := newJourney(t, 0)
	defer func() { j.q.Stop() }()
	j.opts.Settings.DeliveryLimit = 100
	j.q.Configure(j.opts.Settings)
	j.add(20)
	get := func() (p Piece) {
		committing(j.log, j.q, func() { p, _, _, _ = j.q.Get(false) })
		return p
	}
	crash, convert := func() { j.restarted(false) }, func() { j.convertQueue(true) }
	for i, step := range []func(){j.move, j.stop, crash, func() { j.move(); crash() }, convert, crash, j.move, j.stop} {
		head, next := get(), get()
		equal(t, "the first two", append(ids(head), ids(next)...), []uint64{1, uint64(2 + i)})
		if int(head.Failures) != i {
			t.Fatalf("before step %d the head has failed %d times", i, head.Failures)
		}
		j.q.Settle(&Settlement{Outcome: Requeue, Ranges: []Range{{head.First, head.First}}})
		j.q.Settle(&Settlement{Outcome: Drop, Ranges: []Range{{next.First, next.First}}, Done: func() {}})
		j.log.flush(j.q)
		step()
	}
}

func TestShorterTTLCounts(t *testing.T) {
	clock, log, set := newClock(1), newScriptLog(), NoSettings
	set.MessageTTL = 200
	q := New(Options{ID: 1, Log: log, Settings: set, Now: clock.now})
	defer q.Stop()
	none, longer, shorter := rec(1, 8, false), rec(2, 8, false), rec(3, 8, false)
	longer.Deadline, shorter.Deadline = 301, 101
	put(q, none, longer, shorter)
	for _, step := range []struct{ at, ready int }{{100, 3}, {102, 2}, {200, 2}, {202, 0}} {
		clock.Store(int64(step.at))
		if got := status(t, q).Ready; got != step.ready {
			t.Errorf("%d messages at %d, want %d", got, step.at, step.ready)
		}
	}
}

// Dead letters wait for the end of a pause. Those that then find no queue are counted and kept.
func TestLettersWithoutTargetAreKept(t *testing.T) {
	onFakeTime(t, func(o *Options) {
		o.Settings.MaxLength, o.Settings.DeadLetters, o.Settings.Undo, o.Bin = 0, true, true, idleBin{}
		o.Router.DeadLetter = func(l *DeadLetterBatch) {
			l.Undelivered(1)
			l.Undelivered(2)
			l.Lose(2, nil)
			l.Done()
		}
	}, func(t *testing.T, q *Queue) {
		q.PauseTransit(time.Second)
		before := q.Transit()
		publish(q, 0, 5, 8, true)
		for _, want := range []string{"[0 0 true]", "[2 2 false]"} {
			time.Sleep(999 * time.Millisecond)
			books, _ := q.Books()
			got := []any{q.Undo().CountBefore(time.Now())[KeptOverflow], books.Left[ExitNoTarget], q.Transit() == before}
			expectSame(t, "kept, booked, and none in transit", got, want)
		}
	})
}
