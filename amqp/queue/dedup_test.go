package queue

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/store"
)

var byID = &dedup.Options{Header: "message_id"}

// marked is rec with a message id.
func marked(id uint64, messageID string, persistent bool) *block.Record {
	r := rec(id, 8, persistent)
	if messageID != "" {
		r.Properties = (&wire.Properties{MessageID: messageID}).Append(nil)
	}
	return r
}

// answered is what became of a batch.
type answered struct {
	batch     *Batch
	done      atomic.Bool
	completed chan struct{} // closed after done is set
}

// put publishes records as one batch, numbered from 1.
func put(q *Queue, records ...*block.Record) *answered {
	a := &answered{completed: make(chan struct{})}
	p := &Publication{Batch: &Batch{First: 1, Last: uint64(len(records)), Complete: func(*Batch) { a.done.Store(true); close(a.completed) }}}
	a.batch = p.Batch
	for _, r := range records {
		p.Block.Append(r)
	}
	p.Batch.Add()
	q.Publish(p)
	return a
}

// confirmed fails the test unless exactly these of the batch are refused.
func (a *answered) confirmed(t *testing.T, refused ...uint64) {
	t.Helper()
	select {
	case <-a.completed:
	case <-time.After(time.Minute):
		t.Fatal("no answer")
	}
	set := map[uint64]bool{}
	for _, s := range a.batch.Refused() {
		set[s] = true
	}
	if len(set) != len(refused) {
		t.Fatalf("refused %v, want %v", a.batch.Refused(), refused)
	}
	for _, s := range refused {
		if !set[s] {
			t.Fatalf("refused %v, want %v", a.batch.Refused(), refused)
		}
	}
}

// drain takes what is ready.
func drain(t *testing.T, q *Queue) (list []uint64) {
	t.Helper()
	for {
		p, _, ok, err := q.Get(true)
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return list
		}
		list = append(list, ids(p)...)
	}
}

func TestRepetitionsAreDropped(t *testing.T) {
	for _, durable := range []bool{false, true} {
		for _, priority := range []uint8{0, 3} {
			t.Run(fmt.Sprintf("durable %t, priority %d", durable, priority), func(t *testing.T) {
				l := newScriptLog()
				q := New(Options{ID: 1, Durable: durable, Log: l, Deduplication: byID, MaxPriority: priority})
				first := put(q, marked(1, "a", true), marked(2, "b", true), marked(3, "a", true), marked(4, "", true), marked(5, "", true))
				settled(q)
				again := put(q, marked(6, "b", true), marked(7, "c", true), marked(8, "a", false))
				only := put(q, marked(9, "a", true))
				settled(q)
				if durable && (first.done.Load() || again.done.Load() || only.done.Load()) {
					t.Fatal("answered before the message was stored")
				}
				l.flush(q)
				first.confirmed(t)
				again.confirmed(t)
				only.confirmed(t)
				put(q, marked(10, "c", true)).confirmed(t)
				equal(t, "taken", drain(t, q), []uint64{1, 2, 4, 5, 7})
				l.flush(q)
				put(q, marked(11, "a", true)).confirmed(t)
				equal(t, "taken later", drain(t, q), nil)
			})
		}
	}
}

// A message whose write is refused gets a nack, as do its repetitions, and is delivered once.
func TestRepetitionOfFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := newScriptLog(), newSink()
		q := New(Options{ID: 1, Durable: true, Log: l, Deduplication: byID})
		defer q.Stop()
		consume(t, q, s)
		write := func() {
			time.Sleep(retryDelay)
			synctest.Wait()
			l.flush(q)
			synctest.Wait()
		}
		l.fail = refuseKind(block.OpPut, 1)
		for range 2 * patientWrites {
			refused := put(q, marked(1, "a", true), marked(2, "a", true))
			write()
			refused.confirmed(t, 1, 2)
		}
		equal(t, "delivered before the write", s.taken(), nil)
		l.fail = nil
		last := put(q, marked(3, "a", true), marked(4, "b", true))
		write()
		last.confirmed(t)
		equal(t, "delivered", s.taken(), []uint64{1, 4})
	})
}

// What a full queue refuses is not known, and a repetition needs no room.
func TestRepetitionAndLimit(t *testing.T) {
	set := NoSettings
	set.MaxLength, set.Overflow = 2, RejectPublish
	q := New(Options{ID: 1, Log: newScriptLog(), Deduplication: byID, Settings: set})
	put(q, marked(1, "a", false), marked(2, "b", false), marked(3, "c", false), marked(4, "c", false)).confirmed(t, 3, 4)
	put(q, marked(5, "a", false), marked(6, "b", false)).confirmed(t)
	equal(t, "taken", drain(t, q), []uint64{1, 2})
	put(q, marked(7, "c", false)).confirmed(t)
	equal(t, "taken", drain(t, q), []uint64{7})
}

// After a crash a queue knows exactly what it has stored, and has delivered nothing else.
func TestRepetitionAfterCrash(t *testing.T) {
	l := newScriptLog()
	q := New(Options{ID: 1, Durable: true, Log: l, Deduplication: byID})
	stored := put(q, marked(1, "a", true), marked(2, "t", false))
	l.flush(q)
	stored.confirmed(t)
	equal(t, "taken", drain(t, q), []uint64{1, 2})
	l.flush(q)
	s := newSink()
	consume(t, q, s)
	lost := put(q, marked(3, "b", true))
	settled(q)
	equal(t, "delivered before it is stored", s.taken(), nil)
	l.mu.Lock()
	l.off, l.pending = true, nil
	l.mu.Unlock()
	if lost.done.Load() {
		t.Fatal("confirmed before it was stored")
	}
	q.Stop()
	l.off = false
	q = New(Options{ID: 1, Durable: true, Log: l, Deduplication: byID, Recovered: l.recovered(false)})
	p := put(q, marked(4, "a", true), marked(5, "b", true), marked(6, "t", false))
	l.flush(q)
	p.confirmed(t)
	committing(l, q, func() { equal(t, "taken after the crash", drain(t, q), []uint64{5, 6}) })
}

func TestRepetitionAfterTime(t *testing.T) {
	q := New(Options{ID: 1, Log: newScriptLog(), Deduplication: &dedup.Options{Header: "message_id", TTL: 1000}})
	var now atomic.Int64
	q.call(func() { q.deduplicator.now = now.Load })
	for i, at := range []int64{1, 1000, 1001, 2000, 2001} {
		now.Store(at)
		put(q, marked(uint64(i), "a", false)).confirmed(t)
	}
	equal(t, "taken", drain(t, q), []uint64{0, 2, 4})
}

// TestDeduplicationOnStore repeats messages over restarts with the real store, with enough records
// that they are merged.
func TestDeduplicationOnStore(t *testing.T) {
	t.Parallel()
	opt := store.Options{Dir: t.TempDir(), Sync: store.SyncOS, MinFree: 32 << 20}
	const window, each = 3000, 2000
	next := uint64(1)
	for round := range 3 {
		s, err := store.Open(opt)
		if err != nil {
			t.Fatal(err)
		}
		q := New(Options{ID: 3, Durable: true, Log: s, Recovered: s.Recovered()[3],
			Deduplication: &dedup.Options{Header: "message_id", Size: window}})
		if known := next - 1; known > 0 {
			n := 0
			for id := max(1, int(known)-window+1); id <= int(known); id++ {
				put(q, marked(0, fmt.Sprint(id), true)).confirmed(t)
				n++
			}
			if got := drain(t, q); len(got) != 0 {
				t.Fatalf("round %d: %d of %d repetitions were taken", round, len(got), n)
			}
		}
		var last *answered
		for range each {
			last = put(q, marked(next, fmt.Sprint(next), true))
			next++
			if next%7 == 0 {
				last.confirmed(t)
			}
		}
		last.confirmed(t)
		if got := drain(t, q); len(got) != each {
			t.Fatalf("round %d: %d messages, want %d", round, len(got), each)
		}
		q.Stop()
		if err := s.Close(context.Background()); err != nil {
			t.Fatal(err)
		}
	}
	s, err := store.Open(opt)
	if err != nil {
		t.Fatal(err)
	}
	if n := len(s.Recovered()[3].States); n > 256 {
		t.Errorf("%d records for a window of %d", n, window)
	}
	if err := s.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
}

// TestOriginsAndKeysInOneLog has the log hold a single key under the name of an origin, as after a
// while with the first release, beside an origin. None is taken for the other.
func TestOriginsAndKeysInOneLog(t *testing.T) {
	l := newScriptLog()
	start := func(r *block.Recovered) *Queue {
		return New(Options{ID: 1, Durable: true, Log: l, Deduplication: byID, Recovered: r})
	}
	q := start(nil)
	put(q, marked(1, "a", true))
	l.flush(q)
	q.Stop()
	for d, v := range l.states {
		delete(l.states, d)
		d.Base |= block.OriginState
		l.states[d] = v
	}
	q = start(l.recovered(true))
	letter := &Publication{Batch: &Batch{First: 1, Last: 1}, SenderRetains: true, Origin: &Origin{Queue: 5, Run: 1 << 63, First: 1, Open: 1}}
	letter.Block.Append(marked(2, "b", true))
	letter.Batch.Add()
	q.Publish(letter)
	l.flush(q)
	q.Stop()

	for d, v := range l.states {
		if d.Base == block.OriginState|5 {
			dedup.EachEntry(v, func(e dedup.Entry) { t.Errorf("an origin is taken for the key %x", e.Key) })
		}
	}
	q = start(l.recovered(true))
	defer q.Stop()
	if o := q.origins.known; len(o) != 1 || o[5] == nil || o[5].run != 1<<63 || o[5].taken != 1 || o[5].unstored != 0 {
		t.Errorf("origins %+v, want one", o)
	}
	put(q, marked(3, "a", true))
	l.flush(q)
	if s := status(t, q); s.Ready != 2 {
		t.Errorf("%+v, want two messages", s)
	}
}

// BenchmarkDeduplicate is a transient message with a new id through the window: the cost over a
// plain publish.
func BenchmarkDeduplicate(b *testing.B) {
	q := New(Options{ID: 1, Log: newScriptLog(), Deduplication: byID})
	r := marked(1, "12345678", false)
	p := &Publication{}
	p.Block.Append(r)
	at := len(r.Properties) - 8
	props := p.Block.Records[block.PrefixLen+len(r.RoutingKey):][:len(r.Properties)]
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		binary.BigEndian.PutUint64(props[at:], uint64(i))
		if !q.deduplicator.filter(q, p, int64(i), true) {
			b.Fatal("dropped")
		}
	}
}
