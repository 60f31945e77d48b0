package queue

import (
	"cmp"
	"slices"
	"testing"
)

// tester is a test, or one of many attempts of one.
type tester interface {
	Helper()
	Errorf(format string, args ...any)
}

// relocate ends the engine of a queue that has moved, and has its clients go on with next, as
// handles do. loose are deliveries that are not settled of which the queue keeps no account: those
// of Get, and of consumers that were cancelled before an earlier move.
func relocate(t tester, d *Handoff, next *Queue, loose ...Range) {
	t.Helper()
	comeBack(t, d.Complete(), next, loose)
	next.AllBack()
	next.Begin()
}

// comeBack gives next what clients of the engine before have.
func comeBack(t tester, e *HandoffState, next *Queue, loose []Range) {
	t.Helper()
	var known []Range
	for _, c := range e.Consumers {
		known = append(known, c.Held...)
	}
	for _, a := range e.Waiting {
		if a.Settlement != nil {
			loose = append(loose, a.Settlement.Ranges...)
		}
	}
	loose = append(subtract(loose, slices.Concat(known, e.Loose)), e.Loose...)
	for _, c := range e.Consumers {
		c.Returning = true
		if err := next.Consume(c); err != nil || len(c.Void) > 0 {
			t.Errorf("a consumer comes back: %v, %v is void", err, c.Void)
		}
		c.Returning = false
	}
	slices.SortFunc(loose, func(a, b Range) int { return cmp.Compare(a.First, b.First) })
	if void, _, err := next.Claim(loose); err != nil || len(void) > 0 {
		t.Errorf("deliveries without a consumer come back: %v, %v is void", err, void)
	}
	for _, a := range e.Waiting {
		if a.Publication != nil {
			next.Publish(a.Publication)
		} else {
			next.Settle(a.Settlement)
		}
	}
}

// TestHandoffState has a queue move whose messages are with consumers of this node, with one of
// another node, and with a client that got some one by one.
func TestHandoffState(t *testing.T) {
	q := New(Options{ID: 1, Log: newScriptLog(), MaxPriority: 1})
	publish(q, 1, 11, 16, false)
	first, second, far := newSink(), newSink(), newSink()
	for _, s := range []*sink{first, second, far} {
		s.room = 0
	}
	here, gone := consume(t, q, first), consume(t, q, second)
	there := &Consumer{Receiver: far, Tracked: true}
	if err := q.Consume(there); err != nil {
		t.Fatal(err)
	}
	give := func(c *Consumer, s *sink, n int) {
		s.mu.Lock()
		s.room = n
		s.mu.Unlock()
		q.Wake(c)
		settled(q)
	}
	give(here, first, 4)  // 0 to 3
	give(gone, second, 2) // 4, 5
	give(there, far, 2)   // 6, 7
	got, _, _, err := q.Get(false)
	if err != nil || got.First != 8 {
		t.Fatal(got, err)
	}
	q.Settle(&Settlement{Consumer: here, Ranges: []Range{{1, 1}}})
	q.Settle(&Settlement{Consumer: here, Outcome: Requeue, Ranges: []Range{{3, 3}}})
	give(gone, second, 1) // 3
	q.Cancel(gone)

	d := q.StartHandoff()
	a, log, err := carry(d, false)
	if err != nil {
		t.Fatal(err)
	}
	mine := publish(q, 11, 12, 16, false)
	numbered := &Publication{Batch: &Batch{First: 1, Last: 1}, Origin: &Origin{Publisher: true, Queue: 5, Run: 1, First: 1, Open: 1}}
	numbered.Block.Append(rec(12, 16, false))
	numbered.Batch.Add()
	q.Publish(numbered)
	q.Settle(&Settlement{Consumer: here, Returns: true, Ranges: []Range{{2, 2}}})
	failed := false
	q.Settle(&Settlement{Consumer: there, Ranges: []Range{{6, 6}}, Failed: func(error) { failed = true }})
	e := d.Complete()
	if len(e.Consumers) != 1 || e.Consumers[0] != here || !slices.Equal(here.Held, []Range{{0, 0}, {2, 2}}) {
		t.Errorf("%d consumers, the first one has %v; want 0 and 2", len(e.Consumers), here.Held)
	}
	if !slices.Equal(e.Loose, []Range{{3, 5}}) {
		t.Errorf("loose are %v, want 3 to 5", e.Loose)
	}
	if len(e.Waiting) != 2 || e.Waiting[0].Publication == nil || e.Waiting[1].Settlement == nil {
		t.Errorf("%+v waits, want a publication and a settlement", e.Waiting)
	}
	if mine.Completed || !numbered.Batch.Lost() || !failed || !far.cancelled || first.cancelled {
		t.Errorf("answered %t, lost %t, failed %t, told %t and %t", mine.Completed, numbered.Batch.Lost(), failed, far.cancelled, first.cancelled)
	}
	if _, _, _, err := q.Get(true); err != ErrUnavailable {
		t.Errorf("get from the former leader: %v, want %v", err, ErrUnavailable)
	}

	next := New(Options{ID: 1, Log: log, Incoming: a, MaxPriority: 1})
	comeBack(t, e, next, []Range{{8, 8}})
	if s := status(t, next); s.Unacked != 6 || s.Ready != 3 {
		t.Errorf("%+v, want 6 with clients and 3 ready: the other node has not come", s)
	}
	next.Begin()
	if s := status(t, next); s.Unacked != 5 || s.Ready != 4 {
		t.Errorf("%+v, want 5 with clients and 4 ready", s)
	}
	last := newSink()
	next.Cancel(here)
	consume(t, next, last)
	settled(next)
	equal(t, "delivered then", last.taken(), []uint64{7, 8, 10, 11})
	if !slices.Equal(last.again, []bool{true, true, false, false}) {
		t.Errorf("redelivered %v, want the first two, which the other node may have given to a client", last.again)
	}
	next.Drop()
}

// TestInFlightAtMove has a queue move while three deliveries are on their way to a client. Only
// those after the last one that a client has seen may come again without the redelivered flag.
func TestInFlightAtMove(t *testing.T) {
	for requeued, want := range [][]bool{{true, false, false}, {true, true, false}, {true, true, true}} {
		q := New(Options{ID: 1, Log: newScriptLog()})
		publish(q, 1, 4, 16, false)
		far := &Consumer{Receiver: newSink(), Tracked: true}
		if err := q.Consume(far); err != nil {
			t.Fatal(err)
		}
		settled(q)
		q.Settle(&Settlement{Consumer: far, Outcome: Requeue, Ranges: []Range{{uint64(requeued), uint64(requeued)}}})
		settled(q)
		d := q.StartHandoff()
		a, log, err := carry(d, false)
		if err != nil {
			t.Fatal(err)
		}
		next, s := New(Options{ID: 1, Log: log, Incoming: a}), newSink()
		relocate(t, d, next)
		consume(t, next, s)
		settled(next)
		equal(t, "delivered", s.taken(), []uint64{1, 2, 3})
		if !slices.Equal(s.again, want) {
			t.Errorf("after a requeue of offset %d: redelivered %v, want %v", requeued, s.again, want)
		}
		next.Drop()
	}
}

// TestGoneBeforeBegin has a queue that has moved lose its only message before it begins: the client
// gives it back for the last time that is allowed.
func TestGoneBeforeBegin(t *testing.T) {
	settings := NoSettings
	settings.DeliveryLimit = 1
	q := New(Options{ID: 1, Log: newScriptLog(), Settings: settings})
	publish(q, 1, 2, 16, false)
	s := newSink()
	c := consume(t, q, s)
	settled(q)
	q.Settle(&Settlement{Consumer: c, Outcome: Requeue, Ranges: []Range{{0, 0}}})
	settled(q)
	d := q.StartHandoff()
	a, log, err := carry(d, false)
	if err != nil {
		t.Fatal(err)
	}
	q.Settle(&Settlement{Consumer: c, Outcome: Requeue, Returns: true, Ranges: []Range{{0, 0}}})
	e := d.Complete()
	next := New(Options{ID: 1, Log: log, Incoming: a, Settings: settings})
	comeBack(t, e, next, nil)
	next.AllBack()
	next.Begin()
	if s := status(t, next); s.Ready+s.Unacked != 0 {
		t.Errorf("%+v, want nothing", s)
	}
	next.Drop()
}

// TestRefusedMoves has a queue move that has refused a message of another node for want of room,
// and taken the one behind it: when the node has no answers and sends both again, they are what
// they were.
func TestRefusedMoves(t *testing.T) {
	settings := NoSettings
	settings.MaxLength, settings.Overflow = 1, RejectPublish
	q := New(Options{ID: 1, Log: newScriptLog(), Settings: settings})
	send := func(q *Queue, number uint64) (refused bool) {
		p := &Publication{Batch: &Batch{First: 1, Last: 1}, Origin: &Origin{Publisher: true, Queue: 5, Run: 1, First: number, Open: 2, Missing: 0}}
		if number == 1 {
			p.Origin.Open = 1
		}
		p.Block.Append(rec(number, 16, false))
		p.Batch.Add()
		q.Publish(p)
		settled(q)
		return len(p.Batch.Refused()) > 0
	}
	if send(q, 1) || !send(q, 2) {
		t.Fatal("want the second message refused")
	}
	if _, _, _, err := q.Get(true); err != nil || send(q, 3) {
		t.Fatal("want the third one taken", err)
	}
	d := q.StartHandoff()
	a, log, err := carry(d, false)
	if err != nil {
		t.Fatal(err)
	}
	if err := q.Consume(&Consumer{Returning: true, Tracked: true, Receiver: newSink()}); err != ErrUnavailable {
		t.Errorf("a consumer comes back while the queue moves: %v, want %v", err, ErrUnavailable)
	}
	next := New(Options{ID: 1, Log: log, Incoming: a, Settings: settings})
	relocate(t, d, next)
	if second, third := send(next, 2), send(next, 3); !second || third {
		t.Errorf("sent again: refused %v and %v, want true and false", second, third)
	}
	if s := status(t, next); s.Ready != 1 {
		t.Errorf("%+v, want one message", s)
	}
	next.Drop()
}
