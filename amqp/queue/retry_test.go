package queue

import (
	"slices"
	"sync/atomic"
	"testing"
)

// clockAt is a clock that stands still until it is set.
type clockAt struct{ atomic.Int64 }

func newClock(now int64) *clockAt {
	c := &clockAt{}
	c.Store(now)
	return c
}

func (c *clockAt) now() int64 { return c.Load() }

// retrying is a queue with retries on a log, and a consumer that has its messages.
func retrying(t *testing.T, c *clockAt, r Retry, change func(*Options)) (q *Queue, log *scriptLog) {
	t.Helper()
	log = newScriptLog()
	o := Options{ID: 7, Durable: true, Log: log, Now: c.now, Settings: NoSettings}
	o.Settings.Retry = r
	if change != nil {
		change(&o)
	}
	q = New(o)
	t.Cleanup(func() { q.Drop(); settled(q) })
	return q, log
}

// returned gives back deliveries of c, at this time.
func returned(q *Queue, c *Consumer, how Outcome, first, last uint64) {
	q.Settle(&Settlement{Consumer: c, Outcome: how, Ranges: []Range{{first, last}}})
	settled(q)
}

// TestRetryWaitsLongerEachTime returns a message again and again: it comes in the very millisecond
// when its time is over, not before.
func TestRetryWaitsLongerEachTime(t *testing.T) {
	clock := newClock(1_000_000)
	q, _ := retrying(t, clock, Retry{Failed: true, Returned: true, Min: 100, Max: 250}, nil)
	publish(q, 1, 2, 10, false)
	s := newSink()
	c := consume(t, q, s)
	settled(q)
	for n, wait := range []int64{100, 200, 250, 250} {
		returned(q, c, []Outcome{Requeue, Release}[n%2], 0, 0)
		clock.Add(wait - 1)
		if st := status(t, q); st != (Status{Delayed: 1, Consumers: 1, Resident: st.Resident}) || len(s.taken()) != n+1 {
			t.Fatalf("a millisecond early: %+v after %d deliveries", st, len(s.taken()))
		}
		clock.Add(1)
		if st := status(t, q); st.Delayed != 0 || st.Unacked != 1 || len(s.taken()) != n+2 || !s.again[n+1] {
			t.Fatalf("after %d ms: %+v after %d deliveries", wait, st, len(s.taken()))
		}
	}
}

// Under the default limit, nacks are delayed longer each time, but only failures use it up.
func TestDelayedReturnsAreFree(t *testing.T) {
	clock := newClock(1_000_000)
	q, _ := retrying(t, clock, Retry{Failed: true, Returned: true, Min: 100, Max: 10_000}, func(o *Options) {
		o.Settings.DeliveryLimit, o.Settings.ReturnsAreFree = 1, true
	})
	publish(q, 1, 2, 10, false)
	c := consume(t, q, newSink())
	settled(q)
	for n, how := range []Outcome{Release, Release, Release, Requeue, Release} {
		returned(q, c, how, 0, 0)
		clock.Add(int64(n)*100 + 99)
		early := status(t, q)
		clock.Add(1)
		if due := status(t, q); early.Delayed != 1 || due.Unacked != 1 {
			t.Fatalf("requeue %d: %+v before its time, then %+v", n+1, early, due)
		}
	}
	returned(q, c, Requeue, 0, 0)
	if st := status(t, q); st.Ready+st.Delayed+st.Unacked != 0 {
		t.Errorf("after the second failure: %+v", st)
	}
}

// TestRetryTypes delays only what the type names. What no client has seen is never delayed.
func TestRetryTypes(t *testing.T) {
	for _, v := range []struct {
		retry   Retry
		delayed map[Outcome]bool
	}{
		{Retry{Min: 5, Max: 5}, nil},
		{Retry{Failed: true, Min: 5, Max: 5}, map[Outcome]bool{Requeue: true}},
		{Retry{Returned: true, Min: 5, Max: 5}, map[Outcome]bool{Release: true}},
		{Retry{Failed: true, Returned: true, Min: 5, Max: 5}, map[Outcome]bool{Requeue: true, Release: true}},
	} {
		for _, how := range []Outcome{Requeue, Release, Return} {
			q, _ := retrying(t, newClock(1_000_000), v.retry, nil)
			publish(q, 1, 2, 10, false)
			p, _, _, _ := q.Get(false)
			returned(q, nil, how, p.First, p.First)
			want := Status{Ready: 1}
			if v.delayed[how] {
				want = Status{Delayed: 1}
			}
			if st := status(t, q); st.Ready != want.Ready || st.Delayed != want.Delayed || st.Unacked != 0 {
				t.Errorf("%+v, outcome %d: %+v, want %+v", v.retry, how, st, want)
			}
		}
	}
}

func TestRetryDelayDoesNotOverflow(t *testing.T) {
	for _, v := range []struct {
		min, max int64
		failures uint32
		want     int64
	}{
		{100, 1000, 0, 100}, {100, 1000, 1, 100}, {100, 1000, 9, 900}, {100, 1000, 10, 1000}, {100, 1000, 11, 1000}, {100, 50, 1, 50},
		{1 << 62, 1<<63 - 1, 3, 1<<63 - 1}, {1 << 40, 1 << 50, 1 << 31, 1 << 50},
	} {
		if got := (&Retry{Min: v.min, Max: v.max}).after(v.failures); got != v.want {
			t.Errorf("%d to %d ms after %d failures: %d ms, want %d", v.min, v.max, v.failures, got, v.want)
		}
	}
	if r := newRetryTime(1<<62, 2000); r.at() != maxRetryAt || r.index() != 2000 || r>>63 != 0 {
		t.Errorf("a time beyond all: %d, record %d", r.at(), r.index())
	}
}

// TestRetryAfterRestart crashes a queue while messages wait: the next engine, of a classic and of a
// replicated queue, has them wait for the rest of the time. One that knows of no retries would have
// them ready, with their failed deliveries.
func TestRetryAfterRestart(t *testing.T) {
	for _, replicated := range []bool{false, true} {
		clock := newClock(1_000_000)
		o := Options{ID: 7, Durable: true, Replicated: replicated, Now: clock.now, Settings: NoSettings}
		o.Settings.Retry = Retry{Failed: true, Min: 1000, Max: 5000}
		log := newScriptLog()
		o.Log = log
		q := New(o)
		q.Begin()
		publish(q, 1, 6, 10, true)
		log.flush(q)
		s := newSink()
		c := consume(t, q, s)
		log.flush(q)
		first := s.offsets[0]
		returned(q, c, Requeue, first+1, first+1)
		clock.Add(500)
		returned(q, c, Requeue, first+3, first+4)
		log.flush(q)
		log.off = true // nothing of the old engine reaches the log any more
		gone := log.recovered(false).Gone
		if len(gone) != 1 {
			t.Fatalf("%d bitmaps in the log", len(gone))
		}
		for base, words := range gone {
			for _, w := range words[1:] {
				if i := uint32(w >> 32); i >= 5 && i < 1<<31 || i < 5 && uint32(w) != 1 {
					t.Errorf("a node that knows of no retries takes %x at %d for %d failed deliveries of record %d", w, base, uint32(w), i)
				}
			}
		}
		next := newScriptLog()
		next.blocks, next.gone, next.mark = log.blocks, log.gone, log.mark
		o.Log, o.Recovered = next, next.recovered(false)
		old := q
		q = New(o)
		if st := status(t, q); st.Ready != 2 || st.Delayed != 3 {
			t.Fatalf("replicated %v: %+v after a restart, want 2 ready and 3 delayed", replicated, st)
		}
		q.Begin()
		s = newSink()
		consume(t, q, s)
		for _, step := range []struct {
			at   int64
			want []uint64
		}{{1_000_999, []uint64{1, 3}}, {1_001_000, []uint64{1, 3, 2}}, {1_001_499, []uint64{1, 3, 2}}, {1_001_500, []uint64{1, 3, 2, 4, 5}}} {
			clock.Store(step.at)
			next.flush(q)
			status(t, q)
			next.flush(q)
			equal(t, "delivered", s.taken(), step.want)
		}
		old.Drop()
		settled(old)
		q.Drop()
		settled(q)
	}
}

// TestRetryExpires has a message reach the end of its time to live while it waits.
func TestRetryExpires(t *testing.T) {
	clock := newClock(1_000_000)
	var letters []string
	q, _ := retrying(t, clock, Retry{Failed: true, Min: 1000, Max: 1000}, func(o *Options) {
		o.Settings.MessageTTL, o.Settings.DeadLetters = 300, true
		o.Router.DeadLetter = func(l *DeadLetterBatch) {
			for range l.Records {
				letters = append(letters, l.Reason.String())
			}
			l.Done()
		}
	})
	p := &Publication{}
	for id := range uint64(3) {
		r := rec(id, 10, false)
		r.Arrived = clock.now()
		p.Block.Append(r)
	}
	q.Publish(p)
	for range 2 {
		got, _, _, _ := q.Get(false)
		returned(q, nil, Requeue, got.First, got.First)
	}
	clock.Add(299)
	if st := status(t, q); st.Ready != 1 || st.Delayed != 2 || len(letters) != 0 {
		t.Fatalf("%+v and %d dead letters before the end of their time", st, len(letters))
	}
	clock.Add(1)
	status(t, q)
	if st := status(t, q); st.Ready+st.Delayed+st.Unacked != 0 || !slices.Equal(letters, []string{"expired", "expired", "expired"}) {
		t.Fatalf("%+v and dead letters %v", st, letters)
	}
}

// TestRetryCounts has what waits count for limits and be purged, and keep a queue from being empty.
func TestRetryCounts(t *testing.T) {
	q, _ := retrying(t, newClock(1_000_000), Retry{Returned: true, Min: 1000, Max: 1000}, func(o *Options) {
		o.Settings.MaxLength, o.Settings.MaxBytes, o.Settings.Overflow = 3, 1000, RejectPublish
	})
	publish(q, 1, 4, 10, false)
	for range 3 {
		p, _, _, _ := q.Get(false)
		returned(q, nil, Release, p.First, p.First)
	}
	b := publish(q, 4, 5, 10, false)
	if st := status(t, q); st.Ready != 0 || st.Delayed != 3 || len(b.Refused()) != 1 {
		t.Fatalf("%+v, %d messages refused beyond the limit", st, len(b.Refused()))
	}
	if _, err := q.PrepareDelete(false, true); err != ErrNotEmpty {
		t.Fatalf("deleted if empty: %v, want %v", err, ErrNotEmpty)
	}
	if c := q.Contents(); c.UnackedBytes != 0 || c.ReadyBytes != 0 {
		t.Fatalf("%+v, nothing is ready or unacknowledged", c)
	}
	if n, err := q.purgeThen(func(error) {}); n != 3 || err != nil {
		t.Fatalf("purged %d, %v; want 3", n, err)
	}
	if st := status(t, q); st != (Status{}) {
		t.Fatalf("%+v after a purge", st)
	}
	var bytes int64
	q.call(func() { bytes = q.retries.bytes })
	if bytes != 0 {
		t.Fatalf("%d bytes count for limits after a purge", bytes)
	}
}

// TestRetryBesideDropHead has as many messages wait as the queue may hold. New ones are not dropped
// for that, but when all are ready.
func TestRetryBesideDropHead(t *testing.T) {
	clock := newClock(1_000_000)
	q, _ := retrying(t, clock, Retry{Returned: true, Min: 1000, Max: 1000}, func(o *Options) { o.Settings.MaxLength = 2 })
	publish(q, 1, 3, 10, false)
	for range 2 {
		p, _, _, _ := q.Get(false)
		returned(q, nil, Release, p.First, p.First)
	}
	publish(q, 3, 5, 10, false)
	if st := status(t, q); st.Ready != 2 || st.Delayed != 2 {
		t.Fatalf("%+v; want 2 messages ready and 2 that wait", st)
	}
	clock.Add(1001)
	equal(t, "left of all four", drain(t, q), []uint64{3, 4})
}

// TestShiftRetries moves the time of a retry, and leaves the count of failed deliveries beside it
// alone.
func TestShiftRetries(t *testing.T) {
	words := []uint64{3<<32 | 2, retryWord | uint64(newRetryTime(5000, 7))}
	ShiftRetries(words, -1500)
	equal(t, "words", words, []uint64{3<<32 | 2, retryWord | uint64(newRetryTime(3500, 7))})
}

// TestRetryOfPagedOut has many messages wait with next to no memory. They come back in their old
// order.
func TestRetryOfPagedOut(t *testing.T) {
	clock := newClock(1_000_000)
	q, log := retrying(t, clock, Retry{Failed: true, Min: 1000, Max: 1000}, func(o *Options) { o.Memory = tiny() })
	const count = 2000
	publish(q, 1, count+1, 500, true)
	log.flush(q)
	s := newSink()
	c := consume(t, q, s)
	log.flush(q)
	q.Cancel(c)
	returned(q, c, Requeue, 0, count-1)
	log.flush(q)
	if st := status(t, q); st.Delayed != count || st.Resident > 256<<10 {
		t.Fatalf("%+v, want %d delayed and little in memory", st, count)
	}
	clock.Add(1000)
	s = newSink()
	consume(t, q, s)
	log.flush(q)
	equal(t, "delivered", s.taken(), span(1, count+1))
}

// TestRetryClaimed has a client come back to a replicated queue with a delivery that the queue took
// back when the link was lost.
func TestRetryClaimed(t *testing.T) {
	clock := newClock(1_000_000)
	log := newScriptLog()
	o := Options{ID: 7, Replicated: true, Log: log, Now: clock.now, Settings: NoSettings}
	o.Settings.Retry = Retry{Failed: true, Min: 1000, Max: 1000}
	q := New(o)
	defer func() { q.Drop(); settled(q) }()
	q.Begin()
	publish(q, 1, 4, 10, true)
	log.flush(q)
	c := consume(t, q, newSink())
	log.flush(q)
	q.Cancel(c)
	first := uint64(0)
	q.call(func() { first = q.backlog.subqueues[0].begin })
	returned(q, c, Requeue, first, first+2)
	if void, _, err := q.Claim([]Range{{first + 1, first + 1}}); len(void) != 0 || err != nil {
		t.Fatalf("%v is void, %v", void, err)
	}
	if st := status(t, q); st.Ready != 0 || st.Unacked != 1 || st.Delayed != 2 {
		t.Fatalf("%+v, want 1 with the client and 2 delayed", st)
	}
	returned(q, nil, Requeue, first+1, first+1)
	clock.Add(1000)
	if st := status(t, q); st.Ready != 3 || st.Unacked != 0 || st.Delayed != 0 {
		t.Fatalf("%+v, want 3 ready", st)
	}
}

// TestRetrySurvivesClaim has a node come back with deliveries of a consumer that it has cancelled.
// Another consumer has failed on one of them meanwhile.
func TestRetrySurvivesClaim(t *testing.T) {
	for _, c := range []struct {
		name string
		how  Outcome
		wait int64 // from the claim
	}{
		{"cut", Cut, 600},
		{"unseen", Return, 600},
		{"failed again", Requeue, 2000},
	} {
		t.Run(c.name, func(t *testing.T) {
			clock := newClock(1_000_000)
			q, log := retrying(t, clock, Retry{Failed: true, Min: 1000, Max: 5000}, nil)
			defer keepCommitting(log)()
			publish(q, 1, 4, 10, true)
			var held Range
			for i := range 3 {
				p, _, _, _ := q.Get(false)
				held.Last = p.First
				if i == 0 {
					held.First = p.First
				}
			}
			returned(q, nil, Cut, held.First, held.Last)
			p, _, _, _ := q.Get(false)
			returned(q, nil, Requeue, p.First, p.First)
			status(t, q)

			clock.Add(400)
			if void, _, err := q.Claim([]Range{held}); len(void) != 0 || err != nil {
				t.Fatalf("%v is void, %v", void, err)
			}
			returned(q, nil, c.how, held.First, held.First)
			returned(q, nil, Cut, held.First+1, held.Last)
			status(t, q)
			clock.Add(c.wait - 1)
			if st := status(t, q); st.Ready != 2 || st.Unacked != 0 || st.Delayed != 1 {
				t.Fatalf("%+v, want 2 ready and 1 delayed", st)
			}
			clock.Add(1)
			if st := status(t, q); st.Ready != 3 || st.Delayed != 0 {
				t.Fatalf("%+v, want 3 ready", st)
			}
		})
	}
}

// TestRetryConverted makes a replicated queue of a classic one while messages wait.
func TestRetryConverted(t *testing.T) {
	clock := newClock(1_000_000)
	q, log := retrying(t, clock, Retry{Failed: true, Min: 1000, Max: 1000}, nil)
	end := keepCommitting(log)
	publish(q, 1, 6, 10, true)
	for range 3 {
		p, _, _, _ := q.Get(false)
		returned(q, nil, Requeue, p.First, p.First)
	}
	end()
	d := q.StartHandoff()
	a, there, end := elsewhere(true)
	a.StoreTransient(true)
	err := d.Pause(t.Context())
	if err == nil {
		err = finish(d, a)
	}
	end()
	if err != nil {
		t.Fatal(err)
	}
	next := New(Options{ID: 8, Replicated: true, Log: there, Now: clock.now, Recovered: there.recovered(false)})
	next.Begin()
	if st := status(t, next); st.Ready != 2 || st.Delayed != 3 {
		t.Errorf("%+v after the conversion, want 2 ready and 3 delayed", st)
	}
	clock.Add(1000)
	if st := status(t, next); st.Ready != 5 || st.Delayed != 0 {
		t.Errorf("%+v when their time is over, want 5 ready", st)
	}
	next.Drop()
	settled(next)
	d.Abort()
}
