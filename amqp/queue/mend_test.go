package queue

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// Removing and releasing messages, in memory or not, leaves all others as they were.
func TestSingleMessages(t *testing.T) {
	type state struct {
		offset   uint64
		failures uint32
		again    bool
	}
	rapid.Check(t, func(t *rapid.T) {
		log, set, memory := newScriptLog(), NoSettings, rapid.Int64Range(0, 1).Draw(t, "memory")
		set.Retry = Retry{Failed: true, Min: time.Hour.Milliseconds(), Max: time.Hour.Milliseconds()}
		q := New(Options{ID: 3, Durable: true, Log: log, Memory: NewMemory(memory, memory), Settings: set})
		defer func() { q.Drop(); settled(q) }()
		for i := range uint64(4) {
			publish(q, 3*i, 3*i+3, 12_000, true)
			log.flush(q)
		}
		get := func() (p Piece) {
			committing(log, q, func() { p, _, _, _ = q.Get(false) })
			return p
		}
		list := func(peek func(PeekFrom, int) ([]Peeked, *uint64, error)) (states []state) {
			found, _, _ := peek(PeekFrom{}, MaxPeek)
			for _, m := range found {
				states = append(states, state{m.Offset, m.Failures, m.Redelivered})
			}
			return states
		}
		for _, how := range rapid.SliceOfN(rapid.SampledFrom([]Outcome{Requeue, Release, Ack}), 0, 8).Draw(t, "outcomes") {
			if p := get(); how != Ack { // otherwise the client holds it
				q.Settle(&Settlement{Outcome: how, Ranges: []Range{{p.First, p.First}}})
			}
		}
		want := slices.Concat(list(q.Peek), list(q.PeekDelayed))
		for _, offset := range rapid.SliceOfN(rapid.Uint64Range(0, 13), 1, 10).Draw(t, "removed") {
			var err error
			_, missing := q.Find(offset)
			committing(log, q, func() { err = q.Remove(offset) })
			before := len(want)
			want = slices.DeleteFunc(want, func(s state) bool { return s.offset == offset })
			if waited := len(want) < before; waited != (err == nil) || missing != err {
				t.Fatalf("offset %d waited: %t, but Find says %v and Remove %v", offset, waited, missing, err)
			}
		}
		for _, s := range list(q.PeekDelayed) {
			if first, second := q.EndDelay(s.offset), q.EndDelay(s.offset); first != nil || second != ErrNotDelayed {
				t.Fatalf("EndDelay: %v, then %v", first, second)
			}
		}
		slices.SortFunc(want, func(a, b state) int { return int(a.offset) - int(b.offset) })
		var got []state
		for p := get(); p.Count > 0; p = get() {
			got = append(got, state{p.First, p.Failures, p.Redelivered})
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}
