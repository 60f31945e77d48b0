package queue

import (
	"fmt"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// stuckQueue is a queue whose dead letters cannot leave, through several engines.
type stuckQueue struct {
	t          *testing.T
	replicated bool
	office     fullOffice
	reasons    map[uint64]deadletter.Reason // by id, as last sent; the runner's
	log        *epochLog
	q          *Queue
}

func newStuckQueue(t *testing.T, replicated, unrouted bool) *stuckQueue {
	h := &stuckQueue{t: t, replicated: replicated, office: fullOffice{unrouted: unrouted}, log: newEpochLog(),
		reasons: map[uint64]deadletter.Reason{}}
	h.start()
	t.Cleanup(func() { h.q.StepDown() })
	return h
}

func (h *stuckQueue) start() {
	h.q = h.office.queue(h.log.scriptLog, func(o *Options) {
		o.Replicated, o.Log, o.Recovered = h.replicated, h.log, h.log.recovered(false)
		o.Settings.DeliveryLimit = 0
		o.Router.DeadLetter = func(l *DeadLetterBatch) {
			for _, r := range l.Records {
				h.reasons[ids(Piece{Records: r.Record, Tail: r.Tail, Count: 1})[0]] = l.Reason
			}
			h.office.deadLetter(l)
		}
	})
	h.q.Begin()
	h.log.flush(h.q)
}

// crash starts another engine on what the log has.
func (h *stuckQueue) crash() {
	h.q.StepDown()
	h.log = h.log.end(0)
	h.start()
}

// kill publishes ten messages with ids from first, and has those with the given ids die in that
// order: even ones are rejected, odd ones exceed the delivery limit.
func (h *stuckQueue) kill(first uint64, victims ...uint64) {
	publish(h.q, first, first+5, 9000, true)
	publish(h.q, first+5, first+10, 9000, true)
	s := newSink()
	c := consume(h.t, h.q, s)
	h.log.flush(h.q)
	h.q.Cancel(c)
	at := map[uint64]uint64{}
	for i, id := range s.got {
		at[id] = s.offsets[i]
	}
	for _, id := range victims {
		h.q.Settle(&Settlement{Consumer: c, Outcome: []Outcome{Drop, Requeue}[id%2], Ranges: []Range{{at[id], at[id]}}})
		h.log.flush(h.q)
	}
	h.q.FlushGone()
	h.log.flush(h.q)
}

// release checks that the queue holds these letters and that the target gets them once it can.
func (h *stuckQueue) release(ready int, letters ...uint64) {
	h.t.Helper()
	if s := status(h.t, h.q); s.Ready != ready || s.DeadLetters != len(letters) {
		h.t.Fatalf("%+v, want %d messages and %d dead letters", s, ready, len(letters))
	}
	h.q.call(func() { h.office.unrouted, h.office.room = false, 100 })
	h.office.retry(h.q)
	drainLetters(h.t, h.q, h.log.scriptLog, len(letters))
	equal(h.t, "at the target", h.office.got, letters)
	want := map[uint64]deadletter.Reason{}
	for _, id := range letters {
		want[id] = []deadletter.Reason{deadletter.Rejected, deadletter.DeliveryLimit}[id%2]
	}
	if !maps.Equal(h.reasons, want) {
		h.t.Errorf("reasons %v, want %v", h.reasons, want)
	}
	h.q.FlushGone()
	h.log.flush(h.q)
	h.crash()
	if got, _ := all(h.t, h.q, h.log); len(got) != ready || len(h.office.got) != len(letters) {
		h.t.Errorf("in the end the queue has %v and the target %v", got, h.office.got)
	}
}

func eachStuckQueue(t *testing.T, test func(*testing.T, *stuckQueue)) {
	for _, replicated := range []bool{false, true} {
		for _, unrouted := range []bool{false, true} {
			t.Run(fmt.Sprintf("replicated=%v,unrouted=%v", replicated, unrouted), func(t *testing.T) {
				test(t, newStuckQueue(t, replicated, unrouted))
			})
		}
	}
}

// Dead letters that wait for a route or for room keep their reasons and their order under the next
// engine, and no move leaves them behind.
func TestHeldLettersStayDead(t *testing.T) {
	eachStuckQueue(t, func(t *testing.T, h *stuckQueue) {
		h.kill(0, 8, 2, 3, 6, 0)
		h.crash()
		h.kill(10, 15, 1, 12)
		h.crash()
		h.crash()
		d := h.q.StartHandoff()
		if err := d.Pause(t.Context()); err != errLetters {
			t.Errorf("move: %v, want %v", err, errLetters)
		}
		d.Abort()
		h.release(12, 8, 2, 3, 6, 0, 15, 1, 12)
	})
}

// The messages have expired on disk, and the queue may not route them when it notices. They move with it.
func TestHaltedQueueMovesWithExpiredMessages(t *testing.T) {
	var now atomic.Int64
	now.Store(1000)
	j := newJourney(t, 0)
	j.opts.Now, j.opts.Settings.MessageTTL = now.Load, 1000
	j.stop()
	j.add(10)
	j.stop()
	j.q.PauseTransit(time.Hour)
	now.Store(time.Now().Add(time.Hour).UnixMilli())
	settled(j.q)
	halted := j.opts.Settings
	halted.Role = Halted
	j.q.Configure(halted)
	j.q.PauseTransit(0)
	j.opts.Settings = halted
	j.move()
	defer j.q.StepDown()
	if s := status(t, j.q); s.Ready != 10 {
		t.Fatalf("after the move: %+v", s)
	}
	halted.Role = Serving
	j.q.Configure(halted)
	testwait.Until(t, "the messages do not expire", func() bool { j.log.flush(j.q); return status(t, j.q).Ready == 0 })
}

// A full queue passes letters on to its own target. Until that has them, neither a later letter nor
// a repetition may make their source forget them.
func TestLettersPassedOnAreNotCovered(t *testing.T) {
	for _, crash := range []bool{false, true} {
		log := newEpochLog()
		var passed *DeadLetterBatch
		set := NoSettings
		set.MaxLength, set.Overflow, set.DeadLetters = 0, RejectPublishDLX, true
		q := New(Options{ID: lineTo, Durable: true, Log: log, Settings: set, Router: Router{DeadLetter: func(l *DeadLetterBatch) { passed = l }}})
		sendLetters(q, 1, 2)
		q.Configure(NoSettings)
		sendLetters(q, 3)
		again := sendLetters(q, 1, 2)
		if log.flush(q); again.done.Load() {
			t.Error("a repetition is confirmed while its letters are in flight")
		}
		want := []uint64{3, 1, 2}
		if !crash {
			passed.Done()
			if log.flush(q); !again.done.Load() || again.batch.Unstored() {
				t.Error("a repetition is not confirmed when its letters are safe")
			}
			want = want[:1]
		}
		q.StepDown()
		log = log.end(0)
		q = New(Options{ID: lineTo, Durable: true, Log: log, Recovered: log.recovered(false)})
		sendLetters(q, 1, 2)
		got, _ := all(t, q, log)
		q.Stop()
		equal(t, "after the restart", got, want)
	}
}

// A full replicated queue loses its leader after each op. Every letter is kept or passed on.
func TestLettersPassedOnSurviveTheLeader(t *testing.T) {
	for ops := range 4 {
		o := &fullOffice{room: 100}
		full := func(opts *Options) {
			opts.Router.DeadLetter, opts.Settings = o.deadLetter, NoSettings
			opts.Settings.MaxBytes, opts.Settings.Overflow, opts.Settings.DeadLetters = 100, RejectPublishDLX, true
		}
		send := func(q *Queue) {
			q.Begin()
			p := &Publication{SenderRetains: true, Origin: &Origin{Queue: 2, Run: 1, First: 1, Open: 1}, Batch: &Batch{First: 1, Last: 2}}
			p.Block.Append(rec(1, block.LargeBody-1, true))
			p.Block.Append(rec(2, 16, true))
			p.Batch.Add()
			q.Publish(p)
			settled(q)
		}
		log := newEpochLog()
		q := leading(log, full)
		send(q)
		log.claim(ops)
		q, log = failover(q, log, ops, full)
		send(q)
		log.flush(q)
		got, _ := all(t, q, log)
		q.StepDown()
		found := map[uint64]bool{}
		for _, id := range append(got, o.got...) {
			found[id] = true
		}
		if len(found) != 2 {
			t.Errorf("after %d ops the queue has %v and its target %v, want 1 and 2", ops, got, o.got)
		}
	}
}

// A restored queue holds the same dead letters, also after a crash right behind the restore.
func TestHeldLettersAreRestored(t *testing.T) {
	eachStuckQueue(t, func(t *testing.T, h *stuckQueue) {
		h.kill(0, 8, 2, 3, 6, 0)
		var saved savedQueue
		saved.save(t, h.q)
		for crashes := range 2 {
			restored := newStuckQueue(t, h.replicated, h.office.unrouted)
			saved.each(func(run SavedRun, record []byte) {
				p := &Publication{Batch: &Batch{First: 1, Last: 1}}
				p.Block.Append(rec(idOf(record), 16, true))
				p.Batch.Add()
				restored.q.Restorer().Add(p, run, false)
			})
			restored.q.Restorer().End(func(error) {})
			restored.log.flush(restored.q)
			for range crashes {
				restored.crash()
			}
			restored.release(5, 8, 2, 3, 6, 0)
		}
	})
}

// A restored message waits for what was left of its retry delay, also under the next leader.
func TestRetryDelayIsRestored(t *testing.T) {
	var now atomic.Int64
	now.Store(1000)
	retrying := func(o *Options) {
		o.Now, o.Settings = now.Load, NoSettings
		o.Settings.Retry = Retry{Failed: true, Min: 60_000, Max: 60_000}
	}
	for failovers := range 2 {
		log := newEpochLog()
		q := leading(log, retrying)
		q.Begin()
		p := &Publication{Batch: &Batch{First: 1, Last: 1}}
		p.Block.Append(rec(1, 16, true))
		p.Batch.Add()
		q.Restorer().Add(p, SavedRun{Redelivered: true, Failures: 1, RetryDelay: 20_000}, false)
		publish(q, 2, 3, 16, true)
		q.Restorer().End(func(error) {})
		log.flush(q)
		for range failovers {
			q, log = failover(q, log, 0, retrying)
			q.Begin()
		}
		now.Add(19_000)
		var saved savedQueue
		if saved.save(t, q); saved.runs[0].RetryDelay != 1000 {
			t.Errorf("saved %+v, want a delay of 1000 ms first", saved.runs)
		}
		got, _ := all(t, q, log)
		equal(t, "before the delay ends", got, []uint64{2})
		now.Add(1000)
		got, _ = all(t, q, log)
		equal(t, "after the delay", got, []uint64{1})
		q.StepDown()
	}
}
