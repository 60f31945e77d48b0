package queue

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/brokerd/brokerd/amqp/dedup"
)

var whileHeld = &dedup.Options{Header: "message_id", Held: true}

// again publishes a message with the id "a" and tells whether the queue has one message more then.
func again(t *testing.T, q *Queue, l *scriptLog, persistent bool) bool {
	t.Helper()
	count := func() int {
		s := status(t, q)
		return s.Ready + s.Unacked
	}
	before := count()
	p := put(q, marked(99, "a", persistent))
	settled(q)
	l.flush(q)
	p.confirmed(t)
	return count() > before
}

// TestKeyIsFreeOnceItsMessageLeft has a message leave the queue in each way that there is, before
// and after it is stored.
func TestKeyIsFreeOnceItsMessageLeft(t *testing.T) {
	full := NoSettings
	full.MaxLength = 0
	settle := func(o Outcome) func(*testing.T, *Queue, func(int64)) {
		return func(t *testing.T, q *Queue, _ func(int64)) {
			p, _, ok, err := q.Get(false)
			if !ok || err != nil {
				t.Fatal("nothing to get", err)
			}
			q.Settle(&Settlement{Outcome: o, Ranges: []Range{{p.First, p.First}}})
		}
	}
	for _, way := range []struct {
		name  string
		leave func(t *testing.T, q *Queue, now func(int64))
		stays bool
	}{
		{"get", func(t *testing.T, q *Queue, _ func(int64)) { equal(t, "taken", drain(t, q), []uint64{1}) }, false},
		{"ack", settle(Ack), false},
		{"reject", settle(Drop), false},
		{"requeue", settle(Requeue), true},
		{"purge", func(_ *testing.T, q *Queue, _ func(int64)) { q.call(func() { q.backlog.purge(undoable) }) }, false},
		{"time", func(_ *testing.T, _ *Queue, now func(int64)) { now(1001) }, false},
		{"limit", func(_ *testing.T, q *Queue, _ func(int64)) { q.Configure(full); settled(q); q.Configure(NoSettings) }, false},
	} {
		for i := range 8 {
			durable, stored, priority := i&1 != 0, i&2 != 0, uint8(i&4)
			t.Run(fmt.Sprintf("%s, durable %t, stored %t, priority %d", way.name, durable, stored, priority), func(t *testing.T) {
				l := newScriptLog()
				var clock atomic.Int64
				q := New(Options{ID: 1, Durable: durable, Log: l, Deduplication: whileHeld, MaxPriority: priority, Now: clock.Load})
				first := marked(1, "a", true)
				first.Deadline = 1000
				put(q, first, marked(2, "a", true))
				if settled(q); stored {
					l.flush(q)
				}
				way.leave(t, q, clock.Store)
				if settled(q); again(t, q, l, true) == way.stays {
					t.Errorf("the key is free: %t", way.stays)
				}
				if again(t, q, l, true) || again(t, q, l, false) {
					t.Error("a repetition was taken")
				}
			})
		}
	}
}

// TestHeldKeysAfterRestart has queues know after a restart what they still have, and nothing else:
// neither keys of messages that left, at whose offsets others may be, nor those that have the time
// of their message in the log, once the queue was empty.
func TestHeldKeysAfterRestart(t *testing.T) {
	for _, from := range []*dedup.Options{whileHeld, byID} {
		t.Run(fmt.Sprintf("held before %t", from.Held), func(t *testing.T) {
			l := newScriptLog()
			o := Options{ID: 1, Durable: true, Log: l, Deduplication: from, MaxPriority: 2}
			restart := func(q *Queue) *Queue {
				l.flush(q)
				q.Stop()
				o.Deduplication, o.Recovered = whileHeld, l.recovered(false)
				return New(o)
			}
			q := New(o)
			put(q, marked(1, "a", true))
			q = restart(q)
			if again(t, q, l, true) {
				t.Fatal("a repetition was taken after a restart")
			}
			q.call(func() { q.backlog.purge(undoable) })
			q = restart(q)
			put(q, marked(2, "b", true), marked(3, "c", true))
			q = restart(q)
			if !again(t, q, l, true) {
				t.Fatal("the key of a message that had left was not free after restarts")
			}
			if q = restart(q); again(t, q, l, true) {
				t.Fatal("a repetition was taken in the end")
			}
			if n := status(t, q).Ready; n != 3 {
				t.Errorf("%d messages, want 3", n)
			}
		})
	}
}

// TestManyHeldKeys has more messages in a queue than it knows, and fewer.
func TestManyHeldKeys(t *testing.T) {
	l := newScriptLog()
	q := New(Options{ID: 1, Log: l, Deduplication: &dedup.Options{Header: "message_id", Held: true, Size: 10}})
	for i := range uint64(1000) {
		put(q, marked(i, fmt.Sprint(i), false)).confirmed(t)
		if i%2 == 0 {
			if _, _, ok, err := q.Get(true); !ok || err != nil {
				t.Fatal("nothing to get", err)
			}
		}
	}
	q.call(func() {
		if n := q.deduplicator.window.Len(); n != 10 {
			t.Errorf("%d keys, want 10", n)
		}
	})
	drain(t, q)
	put(q, marked(0, "new", false)).confirmed(t)
	q.call(func() {
		if n := q.deduplicator.window.Len(); n != 1 {
			t.Errorf("%d keys of 1 message", n)
		}
	})
}

// TestKeyIsFreeWhileItsMessageIsRejected publishes a message again right behind its rejection,
// before the queue has given it up.
func TestKeyIsFreeWhileItsMessageIsRejected(t *testing.T) {
	set := NoSettings
	set.DeadLetters = true
	letters := 0
	q := New(Options{ID: 1, Log: newScriptLog(), Deduplication: whileHeld, Settings: set, Router: Router{DeadLetter: func(l *DeadLetterBatch) {
		letters += len(l.Records)
		l.Done()
	}}})
	put(q, marked(1, "a", false), marked(2, "b", false)).confirmed(t)
	p, _, ok, err := q.Get(false)
	if !ok || err != nil {
		t.Fatal("nothing to get", err)
	}
	busy := make(chan struct{})
	q.post(&item{fn: func() { <-busy }}) // so that what follows is handled in one go
	q.Settle(&Settlement{Outcome: Drop, Ranges: []Range{{p.First, p.First}}})
	repetitions := put(q, marked(3, "a", false), marked(4, "b", false))
	close(busy)
	repetitions.confirmed(t)
	equal(t, "taken", drain(t, q), []uint64{2, 3})
	if letters != 1 {
		t.Errorf("%d dead letters, want 1", letters)
	}
}
