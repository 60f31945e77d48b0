package queue

import (
	"sync/atomic"
	"testing"

	"github.com/brokerd/brokerd/amqp/msgstat"
)

// TestBytes shows that the bytes of messages go with them, to consumers and away.
func TestBytes(t *testing.T) {
	l := newScriptLog()
	q := newQueue(l, tiny())
	defer q.Stop()
	check := func(when string, ready, unacked int64) {
		t.Helper()
		settled(q)
		c := q.Contents()
		if r, u := c.ReadyBytes, c.UnackedBytes; r != ready || u != unacked {
			t.Errorf("%s: %d ready, %d unacknowledged, want %d and %d", when, r, u, ready, unacked)
		}
	}
	check("empty", 0, 0)
	publish(q, 0, 10, 100, true)
	publish(q, 10, 11, 40<<10, false)
	publish(q, 11, 12, 40<<10, false)
	check("published", 1000+80<<10, 0)
	for range 3 {
		if _, _, ok, err := q.Get(false); !ok || err != nil {
			t.Fatal(ok, err)
		}
	}
	check("three taken", 700+80<<10, 300)
	ack(q, nil, 0, 1)
	check("two acknowledged", 700+80<<10, 100)
	for ok := true; ok; {
		_, _, ok, _ = q.Get(true)
	}
	check("the rest is gone", 0, 100)
	ack(q, nil, 2, 2)
	check("empty again", 0, 0)
}

// TestSaturated counts only the time in which messages wait for a consumer that has no room.
func TestSaturated(t *testing.T) {
	var now atomic.Int64
	q := New(Options{ID: 1, Name: "q", Log: newScriptLog(), Memory: tiny(), Now: now.Load})
	defer q.Stop()
	after := func(when string, ms, want int64) {
		t.Helper()
		settled(q)
		now.Add(ms)
		if got := q.Saturated(); got != want {
			t.Errorf("%s: %d ms, want %d", when, got, want)
		}
	}
	publish(q, 0, 2, 10, false)
	after("no consumer", 1000, 0)
	c := &Consumer{Receiver: newSink(), Prefetch: 1}
	if err := q.Consume(c); err != nil {
		t.Fatal(err)
	}
	after("one message waits", 30, 30)
	ack(q, c, 0, 0)
	after("none waits", 500, 30)
	publish(q, 2, 3, 10, false)
	after("one waits again", 7, 37)
}

func TestTotalsOfMessagesGivenUp(t *testing.T) {
	q := newQueue(newScriptLog(), tiny())
	defer q.Stop()
	set := NoSettings
	set.MaxLength = 3
	q.Configure(set)
	publish(q, 0, 10, 10, false)
	settled(q)
	p, _, ok, err := q.Get(false)
	if !ok || err != nil {
		t.Fatal(ok, err)
	}
	q.Settle(&Settlement{Outcome: Drop, Ranges: []Range{{p.First, p.First}}})
	settled(q)
	if got, want := q.Totals(), (msgstat.Counts{msgstat.Published: 10, msgstat.Got: 1, msgstat.GivenUp: 1, msgstat.Discarded: 7}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}
