package queue

import (
	"slices"
	"testing"
)

// TestReplicatedQueueBecomesClassic carries a queue from the log of a group to that of a node, with
// messages that clients have from an earlier leader, and publications of which the publisher does
// not know what has become.
func TestReplicatedQueueBecomesClassic(t *testing.T) {
	l := newEpochLog()
	q := leading(l, nil)
	q.Begin()
	publishFrom(q, 1, span(1, 11)...)
	l.flush(q)
	s := newSink()
	c := consume(t, q, s)
	l.flush(q)
	equal(t, "delivered", s.taken(), span(1, 11))
	first := s.offsets[0]
	q.Settle(&Settlement{Consumer: c, Ranges: []Range{{first + 2, first + 2}}})
	q.call(q.log.flushAcked)
	l.flush(q)
	q, _ = failover(q, l, 0, nil)

	busy := newSink()
	busy.room = 0
	back := &Consumer{Receiver: busy, Returning: true, Held: []Range{{first, first + 4}}}
	if err := q.Consume(back); err != nil {
		t.Fatal(err)
	}
	q.Begin()
	q.Settle(&Settlement{Consumer: back, Ranges: []Range{{first + 1, first + 1}}})
	q.Settle(&Settlement{Consumer: back, Outcome: Requeue, Ranges: []Range{{first + 4, first + 4}}})
	unheard := publishFrom(q, 11, span(11, 15)...)
	settled(q)

	a, log, err := carry(q.StartHandoff(), true)
	if err != nil {
		t.Fatal(err)
	}
	q.StepDown()
	if !unheard.Completed || !unheard.Lost() {
		t.Error("the publisher was not told that it has to ask again")
	}
	q = New(Options{ID: 1, Name: "q", Durable: true, Log: log, LogID: a.LogID(), Incoming: a})
	q.Begin()
	heard := publishFrom(q, 11, span(11, 16)...)
	log.flush(q)
	if !heard.Completed || heard.Lost() || len(heard.Refused()) > 0 {
		t.Error("what comes again is not confirmed")
	}
	if s := status(t, q); s.Ready != 13 || s.Unacked != 0 {
		t.Errorf("%+v, want 13 ready", s)
	}
	rest := newSink()
	consume(t, q, rest)
	log.flush(q)
	equal(t, "messages of the classic queue", rest.taken(), append([]uint64{1, 4}, span(5, 16)...))
	if slices.Contains(rest.again[:8], false) || slices.Contains(rest.again[8:], true) {
		t.Errorf("redelivered: %v, want the first 8", rest.again)
	}
	q.Drop()
}
