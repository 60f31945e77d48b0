package queue

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// passer is what a sequencer passes publications to. It answers when it is told to.
type passer struct {
	mu   sync.Mutex
	got  []uint64 // first sequence number of each publication
	done []func()
}

func (s *passer) pass(g *dedup.Sequencer, p *Publication, done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := g.Claim()
	c.Take(dedup.Key{byte(p.Batch.First)}, time.Now().UnixMilli(), 0, true)
	s.got = append(s.got, p.Batch.First)
	s.done = append(s.done, func() { c.Settle(func(uint64) bool { return false }, func([]uint64) { p.Batch.Done(); done() }) })
}

func (s *passer) numbers() []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]uint64(nil), s.got...)
}

func (s *passer) answer() {
	s.mu.Lock()
	done := s.done
	s.done = nil
	s.mu.Unlock()
	for _, d := range done {
		d()
	}
}

func publishNumber(q *Queue, n uint64) *Batch {
	b := &Batch{First: n, Last: n}
	b.Add()
	p := &Publication{Batch: b}
	p.Block.Append(&block.Record{})
	q.Publish(p)
	return b
}

// TestForwarder has a queue that only passes on be paused, go on, and move, with what it knows.
func TestForwarder(t *testing.T) {
	s := &passer{}
	o := Options{ID: 1, Log: newScriptLog(), Deduplication: &dedup.Options{}, Router: Router{Forward: s.pass}}
	q := New(o)
	has := func(s *passer, want ...uint64) {
		t.Helper()
		equal(t, "passed on", s.numbers(), want)
	}
	publishNumber(q, 1)
	has(s, 1) // when Publish returns
	d := q.StartHandoff()
	short, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := d.Pause(short); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("held before the first message was settled: %v", err)
	}
	publishNumber(q, 2)
	has(s, 1)
	d.Abort()
	q.call(func() {})
	has(s, 1, 2)
	publishNumber(q, 3)
	testwait.Until(t, "message 3", func() bool { return len(s.numbers()) == 3 })
	has(s, 1, 2, 3)

	d = q.StartHandoff()
	held := make(chan error, 1)
	go func() { held <- d.Pause(t.Context()) }()
	testwait.Until(t, "hold", func() bool { s.answer(); return len(held) == 1 })
	if err := <-held; err != nil {
		t.Fatal(err)
	}
	publishNumber(q, 4)
	has(s, 1, 2, 3)
	a := NewIncomingQueue(o.Log, 2, false, nil)
	rest, err := d.Rest()
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Finish(rest); err != nil {
		t.Fatal(err)
	}
	other := &passer{}
	o.Router.Forward, o.Incoming, o.LogID = other.pass, a, a.LogID()
	next := New(o)
	publishNumber(next, 5)
	has(other)
	relocate(t, d, next)
	testwait.Until(t, "messages at the new leader", func() bool { return len(other.numbers()) == 2 })
	has(other, 5, 4)
	has(s, 1, 2, 3)
	for n, fresh := range map[byte]bool{1: false, 3: false, 9: true} {
		if _, is := next.forwarder.sequencer.Claim().Take(dedup.Key{n}, time.Now().UnixMilli(), 0, true); is != fresh {
			t.Errorf("message %d is new at the new leader: %v", n, is)
		}
	}
	other.answer()
	next.Stop()
	refused := publishNumber(next, 7)
	testwait.Until(t, "refusal", func() bool { return len(refused.Refused()) == 1 })
}

// TestForwarderWaitsForRoutes requires that nothing is passed on while the routes are outdated, that
// the order is kept, and that the end of the queue refuses what waits.
func TestForwarderWaitsForRoutes(t *testing.T) {
	var mu sync.Mutex
	var waiting []func()
	outdated := true
	set := func(to bool) []func() {
		mu.Lock()
		defer mu.Unlock()
		outdated = to
		return waiting
	}
	s := &passer{}
	q := New(Options{ID: 1, Log: newScriptLog(), Deduplication: &dedup.Options{}, Router: Router{Forward: s.pass, Outdated: func(ready func()) bool {
		mu.Lock()
		defer mu.Unlock()
		if outdated {
			waiting = append(waiting, ready)
		}
		return outdated
	}}})
	publishNumber(q, 1)
	q.call(func() {})
	if got := s.numbers(); len(got) > 0 {
		t.Fatalf("%v went by outdated routes", got)
	}
	due := set(false)
	publishNumber(q, 2)
	for _, ready := range due {
		ready()
	}
	testwait.Until(t, "both messages", func() bool { return len(s.numbers()) == 2 })
	s.answer()

	set(true)
	refused := publishNumber(q, 3)
	q.call(func() { q.stop(false) }) // Stop would first wait for drainTime
	testwait.Until(t, "refusal", func() bool { return len(refused.Refused()) == 1 })
	equal(t, "passed on", s.numbers(), []uint64{1, 2})
}

func TestForwarderWaitsAtAGap(t *testing.T) {
	var g forwarder
	for _, step := range []struct {
		from Origin
		want bool
	}{
		{Origin{Run: 1, First: 2, Open: 1}, false},
		{Origin{Run: 1, First: 1, Open: 1}, true},
		{Origin{Run: 1, First: 4, Open: 1}, false},
		{Origin{Run: 1, First: 3, Open: 1}, true},
		{Origin{Run: 1, First: 7, Open: 1, Missing: 2}, true},
		{Origin{Run: 2, First: 9, Open: 1}, false},
		{Origin{Run: 2, First: 20, Open: 20}, true},
	} {
		step.from.Publisher = true
		if got := g.follows(&Publication{Origin: &step.from, Block: block.Block{Count: 2}}); got != step.want {
			t.Errorf("%+v follows: %t", step.from, got)
		}
	}
}

// holdRunner makes the runner wait, behind what is in the inbox, until release is called.
func holdRunner(q *Queue) (release func()) {
	released := make(chan struct{})
	q.post(&item{fn: func() { <-released }})
	synctest.Wait()
	return func() {
		close(released)
		synctest.Wait()
	}
}

// TestForwarderStopsWithTheCall publishes after a call has returned, but before the end of its round.
func TestForwarderStopsWithTheCall(t *testing.T) {
	for name, call := range map[string]func(*Queue){
		"stop":   func(q *Queue) { q.call(func() { q.stop(false) }) },
		"delete": func(q *Queue) { _, _ = q.PrepareDelete(false, false) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &passer{}
				q := New(Options{ID: 1, Log: newScriptLog(), Deduplication: &dedup.Options{}, Router: Router{Forward: s.pass}})
				defer q.Stop()
				beginRound := holdRunner(q)
				var caller sync.WaitGroup
				caller.Go(func() { call(q) })
				synctest.Wait()
				endRound := holdRunner(q)
				beginRound()
				caller.Wait()
				publishNumber(q, 1)
				endRound()
				if got := s.numbers(); len(got) > 0 {
					t.Errorf("%v was passed on", got)
				}
			})
		})
	}
}

// TestForwarderKeepsOrderAroundStatus publishes while an earlier message waits behind a call of Status.
func TestForwarderKeepsOrderAroundStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, outdated := &passer{}, true
		router := Router{Forward: s.pass, Outdated: func(func()) bool { return outdated }}
		q := New(Options{ID: 1, Log: newScriptLog(), Deduplication: &dedup.Options{}, Router: router})
		defer q.Stop()
		beginRound := holdRunner(q)
		go q.Status()
		synctest.Wait()
		endRound := holdRunner(q)
		publishNumber(q, 1)
		outdated = false
		beginRound()
		publishNumber(q, 2)
		endRound()
		equal(t, "passed on", s.numbers(), []uint64{1, 2})
	})
}
