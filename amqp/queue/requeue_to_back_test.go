package queue

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// takeOne has a consumer take the next message and leave.
func takeOne(q *Queue, l *epochLog) (p Piece) {
	for again := true; again; {
		l.flush(q)
		q.call(func() {
			c := Consumer{Tracked: true}
			if q.stalled = false; q.take(&c, 1) == 1 {
				p = c.batch[0]
			}
			again = p.Count == 0 && q.stalled
		})
	}
	return p
}

// TestRequeueOrder compares order and delivery counts with a list, while leaders change.
func TestRequeueOrder(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		set := NoSettings
		set.RequeueToBack = rapid.IntRange(0, 3).Draw(r, "back") < 3
		memory := rapid.SampledFrom([]*Memory{tiny(), NewMemory(0, 0)}).Draw(r, "memory")
		options := func(o *Options) { o.Settings, o.Memory = set, memory }
		l := newEpochLog()
		q := leading(l, options)
		q.Begin()
		defer func() { q.StepDown() }()
		var ready []uint64
		next, counts := uint64(1), map[uint64]uint32{}
		failOver := func(held ...Range) {
			q.call(q.log.flushAcked)
			l.flush(q)
			q, l = failover(q, l, 0, options)
			if void, _, err := q.Claim(held); err != nil || len(void) > 0 {
				r.Fatalf("claim of %v: %v is void, error %v", held, void, err)
			}
			q.Begin()
		}
		deliver := func(r *rapid.T) {
			var held []Piece
			for range min(rapid.IntRange(1, 4).Draw(r, "prefetch"), len(ready)) {
				p := takeOne(q, l)
				if !slices.Equal(ids(p), ready[:1]) || p.Failures != counts[ready[0]] {
					r.Fatalf("got %v with count %d, want the first of %v with %d", ids(p), p.Failures, ready, counts[ready[0]])
				}
				held, ready = append(held, p), ready[1:]
			}
			if len(held) == 1 && rapid.Bool().Draw(r, "held during a failover") {
				failOver(Range{held[0].First, held[0].First})
			}
			for _, p := range rapid.Permutation(held).Draw(r, "order") {
				how := rapid.SampledFrom([]Outcome{Requeue, Release, Ack}).Draw(r, "outcome")
				if returned(q, nil, how, p.First, p.First); how != Ack {
					counts[ids(p)[0]]++
					ready = append(ready, ids(p)...)
				}
			}
			if !set.RequeueToBack {
				slices.Sort(ready)
			}
		}
		r.Repeat(map[string]func(*rapid.T){
			"publish": func(r *rapid.T) {
				end := next + rapid.Uint64Range(1, 4).Draw(r, "messages")
				publish(q, next, end, rapid.SampledFrom([]int{16, 20_000}).Draw(r, "size"), true)
				ready, next = append(ready, span(next, end)...), end
			},
			"purge": func(r *rapid.T) {
				if rapid.IntRange(0, 4).Draw(r, "rarely") < 4 {
					return
				}
				if n, err := q.purgeThen(func(error) {}); err != nil || n != len(ready) {
					r.Fatalf("%d purged, error %v, want %d", n, err, len(ready))
				}
				ready = nil
			},
			"drop the head": func(*rapid.T) {
				if len(ready) < 4 {
					return
				}
				limited := set
				limited.MaxLength, ready = int64(len(ready)-2), ready[2:]
				q.Configure(limited)
				for status(t, q).Ready > len(ready) {
					l.flush(q)
				}
				q.Configure(set)
			},
			"deliver": deliver, "deliver more": deliver,
			"failover": func(*rapid.T) { failOver() },
			"": func(r *rapid.T) {
				l.flush(q)
				list, _, err := q.Peek(PeekFrom{}, MaxPeek)
				if n := q.Counters().Ready; err != nil || len(list) != len(ready) || n != len(ready) {
					r.Fatalf("%d ready, %d peeked, error %v, want %v", n, len(list), err, ready)
				}
			},
		})
		if got, _ := all(t, q, l); !slices.Equal(got, ready) {
			r.Fatalf("a consumer got %v, want %v", got, ready)
		}
	})
}

// TestWhatGoesToBack requeues the first of two messages until the second comes.
func TestWhatGoesToBack(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name        string
		limit       int64
		how         Outcome
		tries, left int
	}{
		{"reject without a limit", None, Requeue, 1, 1},
		{"closed channel", None, Abandon, 10, 2},
		{"lost link", None, Cut, 10, 2},
		{"reject within a limit", 2, Requeue, 3, 0},
		{"nack that the default limit does not count", 2, Release, 3, 1},
	} {
		l := newEpochLog()
		q := leading(l, func(o *Options) {
			o.Settings = NoSettings
			o.Settings.RequeueToBack, o.Settings.ReturnsAreFree, o.Settings.DeliveryLimit = true, true, c.limit
		})
		q.Begin()
		publish(q, 1, 3, 16, true)
		tries := 0
		for ; tries < 10; tries++ {
			p := takeOne(q, l)
			if ids(p)[0] == 2 {
				break
			}
			returned(q, nil, c.how, p.First, p.First)
		}
		if left := status(t, q).Ready; tries != c.tries || left != c.left {
			t.Errorf("%s: %d tries and %d ready, want %d and %d", c.name, tries, left, c.tries, c.left)
		}
		q.Drop()
	}
}

// TestManyAtBack has the next leader find many messages in reverse order.
func TestManyAtBack(t *testing.T) {
	t.Parallel()
	back := func(o *Options) { o.Settings = NoSettings; o.Settings.RequeueToBack = true }
	l, s := newEpochLog(), newSink()
	q := leading(l, back)
	q.Begin()
	publish(q, 0, 1000, 16, true)
	c := consume(t, q, s)
	l.flush(q)
	q.Cancel(c)
	for _, off := range slices.Backward(s.offsets) {
		q.Settle(&Settlement{Consumer: c, Outcome: Release, Ranges: []Range{{off, off}}})
	}
	q.call(q.log.flushAcked)
	l.flush(q)
	q, l = failover(q, l, 0, back)
	defer q.Drop()
	q.Begin()
	got, _ := all(t, q, l)
	slices.Reverse(got)
	equal(t, "messages, last first", got, span(0, 1000))
}

// TestRequeueToBackLoadsBlocksOnce has paged-out messages at the back alternate with fresh ones.
func TestRequeueToBackLoadsBlocksOnce(t *testing.T) {
	t.Parallel()
	const n = 100
	l := newEpochLog()
	q := leading(l, func(o *Options) { o.Settings, o.Memory = NoSettings, tiny(); o.Settings.RequeueToBack = true })
	defer q.Drop()
	q.Begin()
	publish(q, 0, n, 2000, true)
	var want, got []uint64
	for id := range uint64(n) {
		p := takeOne(q, l)
		returned(q, nil, Release, p.First, p.First)
		publish(q, n+id, n+id+1, 2000, true)
		want = append(want, id, n+id)
	}
	var loads int
	q.call(func() { q.pager.loaded = 0 })
	for range want {
		got = append(got, ids(takeOne(q, l))...)
	}
	equal(t, "messages", got, want)
	if q.call(func() { loads = q.pager.loaded }); loads > n/4 {
		t.Errorf("%d loads for %d requeued messages", loads, n)
	}
}

// TestRequeueToBackCountsAsMemory follows the node's memory count through a requeue to the back, a
// failover, a redelivery and a purge.
func TestRequeueToBackCountsAsMemory(t *testing.T) {
	t.Parallel()
	const n = 500
	memory := NewMemory(0, 0)
	back := func(o *Options) { o.Settings, o.Memory = NoSettings, memory; o.Settings.RequeueToBack = true }
	l, s := newEpochLog(), newSink()
	q := leading(l, back)
	expect := func(when string, want int64) {
		t.Helper()
		if l.flush(q); memory.Resident() != want {
			t.Errorf("%s: %d bytes resident, want %d", when, memory.Resident(), want)
		}
	}
	q.Begin()
	publish(q, 0, n, 16, true)
	c := consume(t, q, s)
	l.flush(q)
	q.Cancel(c)
	records := memory.Resident()
	returned(q, c, Release, s.offsets[0], s.offsets[n-1])
	q.FlushGone()
	expect("after the requeue", records+n*backCost)

	q, l = failover(q, l, 0, back)
	defer q.Drop()
	q.Begin()
	expect("after a failover", n*backCost)
	p := takeOne(q, l)
	ack(q, nil, p.First, p.First)
	expect("after one delivery", records+(n-1)*backCost)
	if _, err := q.purgeThen(func(error) {}); err != nil {
		t.Fatal(err)
	}
	expect("after a purge", 0)
}
