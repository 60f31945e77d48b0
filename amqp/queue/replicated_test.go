package queue

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// leading returns an engine over what l has, paused.
func leading(l *epochLog, change func(*Options)) *Queue {
	o := Options{ID: 1, Name: "q", Replicated: true, Log: l, Recovered: l.recovered(false)}
	if change != nil {
		change(&o)
	}
	return New(o)
}

// failover ends the epoch of q. The first ops that its log has claimed are committed unheard.
func failover(q *Queue, l *epochLog, unheard int, change func(*Options)) (*Queue, *epochLog) {
	next := l.end(unheard)
	q.StepDown()
	return leading(next, change), next
}

// publishFrom publishes messages with these ids, which are their numbers, too, with priority id%3
// if there are priorities.
func publishFrom(q *Queue, open uint64, list ...uint64) *Batch {
	p := &Publication{
		Batch:  &Batch{First: list[0], Last: list[len(list)-1], Complete: func(b *Batch) { b.Completed = true }},
		Origin: &Origin{Publisher: true, Queue: 5, Run: 9, First: list[0], Open: open},
	}
	for _, id := range list {
		r := rec(id, 16, false)
		r.Priority = uint8(id % 3)
		p.Block.Append(r)
	}
	p.Batch.Add()
	q.Publish(p)
	return p.Batch
}

// all returns what is ready in q, as one consumer gets it.
func all(t *testing.T, q *Queue, l *epochLog) (list []uint64, again []bool) {
	t.Helper()
	s := newSink()
	c := consume(t, q, s)
	l.flush(q)
	q.Cancel(c)
	return s.got, s.again
}

func TestReplicatedQueueKeepsAllMessages(t *testing.T) {
	l := newEpochLog()
	q := leading(l, nil)
	q.Begin()
	s := newSink()
	consume(t, q, s)
	publish(q, 1, 6, 16, false)
	settled(q)
	if got := s.taken(); len(got) > 0 {
		t.Fatalf("%v delivered before the log had them", got)
	}
	l.flush(q)
	equal(t, "committed messages", s.taken(), span(1, 6))
	for d := range l.blocks {
		if d.Persistent != d.Count {
			t.Errorf("%d of %d messages are described as persistent", d.Persistent, d.Count)
		}
	}
	q, l = failover(q, l, 0, nil)
	q.Begin()
	got, again := all(t, q, l)
	equal(t, "messages of the next leader", got, span(1, 6))
	if slices.Contains(again, false) {
		t.Errorf("redelivered: %v, all were delivered before", again)
	}
	q.Drop()
}

// testLead is the runner's.
type testLead struct {
	noopWanted int
	pauses     uint32
}

func (l *testLead) ProposeNoop()   { l.noopWanted++ }
func (l *testLead) Pauses() uint32 { return l.pauses }

// TestPausedLeaderMayHaveSuccessor has the process stand still while messages wait. Another leader
// may have had them acknowledged by now.
func TestPausedLeaderMayHaveSuccessor(t *testing.T) {
	for _, leads := range []bool{true, false} {
		l, lead := newEpochLog(), &testLead{pauses: 7}
		q := leading(l, func(o *Options) { o.Lead = lead })
		q.Begin()
		publish(q, 1, 4, 16, true)
		l.flush(q)
		q.call(func() { lead.pauses++ })
		s := newSink()
		consume(t, q, s)
		settled(q)
		if got := s.taken(); len(got) > 0 || lead.noopWanted != 1 {
			t.Fatalf("%v delivered before the log has answered; it got %d entries", got, lead.noopWanted)
		}
		if leads {
			l.flush(q)
			equal(t, "messages after a pause", s.taken(), span(1, 4))
		} else {
			l.end(0)
			settled(q)
			equal(t, "messages of a former leader", s.taken(), nil)
		}
		q.StepDown()
	}
}

// TestLostConsumerMayHaveAnotherLeader takes messages back from a node that cannot be reached. Its
// consumer may have acknowledged them to another leader by now, so nobody gets them before the log
// has shown that there is none.
func TestLostConsumerMayHaveAnotherLeader(t *testing.T) {
	for _, leads := range []bool{true, false} {
		l, lead := newEpochLog(), &testLead{}
		q := leading(l, func(o *Options) { o.Lead = lead })
		q.Begin()
		lost, stays := newSink(), newSink()
		c := consume(t, q, lost)
		publish(q, 1, 4, 16, true)
		l.flush(q)
		consume(t, q, stays)
		q.Cancel(c)
		q.Settle(&Settlement{Consumer: c, Outcome: Cut, Ranges: []Range{{lost.offsets[0], lost.offsets[2]}}})
		settled(q)
		if got := stays.taken(); len(got) > 0 || lead.noopWanted != 1 {
			t.Fatalf("%v delivered before the log has answered; it got %d entries", got, lead.noopWanted)
		}
		if leads {
			l.flush(q)
			equal(t, "messages of the lost consumer", stays.taken(), span(1, 4))
		} else {
			l.end(0)
			settled(q)
			equal(t, "messages of a former leader", stays.taken(), nil)
		}
		q.StepDown()
	}
}

func TestGetWaitsForWhatWasPublishedBefore(t *testing.T) {
	l := newEpochLog()
	q := leading(l, nil)
	q.Begin()
	publish(q, 1, 2, 16, true)
	type result struct {
		ok  bool
		err error
	}
	got := make(chan result, 1)
	get := func() { _, _, ok, err := q.Get(true); got <- result{ok, err} }
	go get()
	testwait.Until(t, "the call", func() bool {
		var n int
		q.call(func() { n = len(q.gets.line) })
		return n > 0
	})
	select {
	case r := <-got:
		t.Fatalf("answered %+v before the log had the message", r)
	default:
	}
	l.flush(q)
	if r := <-got; !r.ok || r.err != nil {
		t.Fatalf("got %+v, want the message", r)
	}
	go get()
	if r := <-got; r.ok || r.err != nil {
		t.Fatalf("got %+v from an empty queue", r)
	}
	q.Drop()
}

// TestWaitingGetGoesToNextEngine ends an engine while a basic.get waits for the log. The queue is
// still there, so the caller must not hear that it is gone.
func TestWaitingGetGoesToNextEngine(t *testing.T) {
	for name, end := range map[string]func(*Queue){"StepDown": (*Queue).StepDown, "Retire": (*Queue).Retire, "Stop": (*Queue).Stop} {
		q := leading(newEpochLog(), nil)
		q.Begin()
		publish(q, 1, 2, 16, true)
		got := make(chan error, 1)
		go func() { _, _, _, err := q.Get(false); got <- err }()
		testwait.Until(t, "the call", func() (waits bool) {
			q.call(func() { waits = len(q.gets.line) > 0 })
			return waits
		})
		end(q)
		if err := <-got; !errors.Is(err, ErrUnavailable) {
			t.Errorf("%s: %v, want %v", name, err, ErrUnavailable)
		}
	}
}

// TestReturningClients has a consumer and a client of basic.get come back with what they hold,
// while a new consumer waits.
func TestReturningClients(t *testing.T) {
	l := newEpochLog()
	q := leading(l, nil)
	q.Begin()
	s := newSink()
	c := consume(t, q, s)
	publish(q, 1, 11, 16, true)
	l.flush(q)
	equal(t, "delivered", s.taken(), span(1, 11))
	first := s.offsets[0]
	q.Settle(&Settlement{Consumer: c, Ranges: []Range{{first, first}}})
	q.call(q.log.flushAcked)
	l.flush(q)
	q, l = failover(q, l, 0, nil)

	other, late := newSink(), make(chan error, 1)
	newcomer := &Consumer{Receiver: other}
	go func() { late <- q.Consume(newcomer) }()
	back := &Consumer{Receiver: newSink(), Returning: true, Held: []Range{{first, first + 3}, {first + 5, first + 5}, {first + 50, first + 51}}}
	if err := q.Consume(back); err != nil {
		t.Fatal(err)
	}
	if want := []Range{{first, first}, {first + 50, first + 51}}; !slices.Equal(back.Void, want) {
		t.Errorf("void for the consumer: %v, want %v", back.Void, want)
	}
	void, taken, err := q.Claim([]Range{{first + 5, first + 6}})
	if want := []Range{{first + 5, first + 5}}; err != nil || !slices.Equal(void, want) || !slices.Equal(taken, want) {
		t.Errorf("void for the other client: %v, %v with others, %v, want %v", void, taken, err, want)
	}
	if s := status(t, q); s.Ready != 4 || s.Unacked != 5 || s.Consumers != 1 {
		t.Errorf("%+v, want 4 ready, 5 unacknowledged", s)
	}
	q.Cancel(back) // what it holds stays with it
	q.Begin()
	if err := <-late; err != nil {
		t.Fatal(err)
	}
	l.flush(q)
	equal(t, "for the new consumer", other.taken(), []uint64{5, 8, 9, 10})
	q.Settle(&Settlement{Consumer: back, Outcome: Requeue, Ranges: []Range{{first + 1, first + 3}}})
	q.Settle(&Settlement{Consumer: back, Ranges: []Range{{first + 5, first + 5}}})
	q.Settle(&Settlement{Outcome: Requeue, Ranges: []Range{{first + 6, first + 6}}})
	l.flush(q)
	equal(t, "requeued", other.taken()[4:], []uint64{2, 3, 4, 7})
	if slices.Contains(other.again, false) {
		t.Errorf("redelivered: %v, want all", other.again)
	}
	q.Drop()
}

func TestReturningActiveConsumer(t *testing.T) {
	l := newEpochLog()
	single := func(o *Options) { o.SingleActive = true }
	q := leading(l, single)
	q.Begin()
	s := newSink()
	consume(t, q, s)
	publish(q, 1, 3, 16, true)
	l.flush(q)
	equal(t, "delivered", s.taken(), span(1, 3))
	q, l = failover(q, l, 0, single)
	waiting, active := newSink(), newSink()
	for r, held := range map[*sink][]Range{waiting: nil, active: {{s.offsets[0], s.offsets[1]}}} {
		if err := q.Consume(&Consumer{Receiver: r, Returning: true, Held: held}); err != nil {
			t.Fatal(err)
		}
	}
	q.Begin()
	publish(q, 3, 5, 16, true)
	l.flush(q)
	equal(t, "for the active consumer", active.taken(), span(3, 5))
	equal(t, "for the other one", waiting.taken(), nil)
	q.Drop()
}

func TestReturningExclusiveConsumer(t *testing.T) {
	q := leading(newEpochLog(), nil)
	other := make(chan error, 1)
	go func() { other <- q.Consume(&Consumer{Receiver: newSink()}) }()
	if err := q.Consume(&Consumer{Receiver: newSink(), Exclusive: true, Returning: true}); err != nil {
		t.Fatal(err)
	}
	q.Begin()
	if err := <-other; !errors.Is(err, ErrExclusiveUse) {
		t.Errorf("another consumer: %v, want %v", err, ErrExclusiveUse)
	}
	q.Drop()
}

// TestLimitCountsOnlyRealCredit publishes to a limited queue whose consumer is about to take two messages.
func TestLimitCountsOnlyRealCredit(t *testing.T) {
	l := newEpochLog()
	q := leading(l, func(o *Options) {
		o.Settings = NoSettings
		o.Settings.MaxLength, o.Settings.Overflow = 1, RejectPublish
	})
	q.Begin()
	if err := q.Consume(&Consumer{Receiver: &sink{room: 2}, Metered: true, Credit: func() int { return 2 }}); err != nil {
		t.Fatal(err)
	}
	b := publishFrom(q, 1, 1, 2, 3, 4, 5)
	if l.flush(q); !slices.Equal(b.Refused(), []uint64{4, 5}) {
		t.Errorf("refused %v, want 4 and 5", b.Refused())
	}
	q.Drop()
}

// TestRefusedPublicationStaysRefused has the answers for a refused message, and for a later one
// that was taken, be lost with the leader.
func TestRefusedPublicationStaysRefused(t *testing.T) {
	limited := func(o *Options) {
		o.Settings = NoSettings
		o.Settings.MaxLength, o.Settings.Overflow = 1, RejectPublish
	}
	l := newEpochLog()
	q := leading(l, limited)
	q.Begin()
	publishFrom(q, 1, 1, 2, 3)                             // there is room for the first
	if _, err := q.purgeThen(func(error) {}); err != nil { // and now for one more
		t.Fatal(err)
	}
	publishFrom(q, 1, 4)
	settled(q)
	l.claim(10)
	q, l = failover(q, l, 10, limited)
	q.Begin()
	first, second := publishFrom(q, 1, 1, 2, 3), publishFrom(q, 1, 4)
	l.flush(q)
	if !first.Completed || first.Lost() || !slices.Equal(first.Refused(), []uint64{2, 3}) {
		t.Errorf("answered %v, lost %v, refused %v; want 2 and 3", first.Completed, first.Lost(), first.Refused())
	}
	if !second.Completed || second.Lost() || len(second.Refused()) > 0 {
		t.Errorf("answered %v, lost %v, refused %v", second.Completed, second.Lost(), second.Refused())
	}
	got, _ := all(t, q, l)
	if !slices.Equal(got, []uint64{4}) && !slices.Equal(got, []uint64{1, 4}) { // the purge may have been lost
		t.Errorf("%v in the queue", got)
	}
	q.Drop()
}

// TestPurgedPublicationIsNotTakenAgain purges a message before the log has it. Its publisher has no
// answer, and sends it to the next leader.
func TestPurgedPublicationIsNotTakenAgain(t *testing.T) {
	l := newEpochLog()
	q := leading(l, nil)
	q.Begin()
	publishFrom(q, 1, 1, 2)
	if n, err := q.purgeThen(func(error) {}); n != 2 || err != nil {
		t.Fatalf("purged %d messages, %v", n, err)
	}
	settled(q)
	l.claim(10)
	q, l = failover(q, l, 10, nil)
	q.Begin()
	b := publishFrom(q, 1, 1, 2)
	l.flush(q)
	if !b.Completed || b.Lost() || len(b.Refused()) > 0 {
		t.Errorf("answered %v, lost %v, refused %v", b.Completed, b.Lost(), b.Refused())
	}
	got, _ := all(t, q, l)
	equal(t, "messages after the purge", got, nil)
	q.Drop()
}

func TestHalfStoredPublicationIsCompleted(t *testing.T) {
	priorities := func(o *Options) { o.MaxPriority = 2 }
	for unheard := range 4 {
		t.Run(fmt.Sprint(unheard), func(t *testing.T) {
			l := newEpochLog()
			q := leading(l, priorities)
			q.Begin()
			before := publishFrom(q, 1, 1, 2, 3, 4, 5, 6, 7)
			settled(q)
			l.claim(10)
			q, l = failover(q, l, unheard, priorities)
			if !before.Lost() || !before.Completed {
				t.Fatalf("lost %v, answered %v after the end of the epoch", before.Lost(), before.Completed)
			}
			again := publishFrom(q, 1, 1, 2, 3, 4, 5, 6, 7)
			q.Begin()
			l.flush(q)
			if !again.Completed || again.Lost() || len(again.Refused()) > 0 {
				t.Fatalf("answered %v, lost %v, refused %v", again.Completed, again.Lost(), again.Refused())
			}
			got, _ := all(t, q, l)
			equal(t, "messages", got, []uint64{2, 5, 1, 4, 7, 3, 6})
			q.Drop()
		})
	}
}

// TestNumbersComeBeforeKeys sends a message again that the log has, to a queue that drops
// repetitions by their keys.
func TestNumbersComeBeforeKeys(t *testing.T) {
	byKey := func(o *Options) { o.Deduplication = byID }
	send := func(q *Queue, number uint64, key string) *Batch {
		p := &Publication{Batch: &Batch{First: 1, Last: 1, Complete: func(b *Batch) { b.Completed = true }},
			Origin: &Origin{Publisher: true, Queue: 5, Run: 9, First: number, Open: 1}}
		p.Block.Append(marked(number, key, false))
		p.Batch.Add()
		q.Publish(p)
		return p.Batch
	}
	l := newEpochLog()
	q := leading(l, byKey)
	q.Begin()
	send(q, 1, "a")
	send(q, 2, "a")
	settled(q)
	l.claim(10)
	q, l = failover(q, l, 10, byKey)
	q.Begin()
	for i, key := range []string{"a", "a", "b", "a"} {
		b := send(q, uint64(i)+1, key)
		l.flush(q)
		if !b.Completed || b.Lost() || len(b.Refused()) > 0 {
			t.Errorf("message %d: answered %v, lost %v, refused %v", i+1, b.Completed, b.Lost(), b.Refused())
		}
	}
	got, _ := all(t, q, l)
	equal(t, "messages", got, []uint64{1, 3})
	q.Drop()
}

func TestGapInPublicationsIsLost(t *testing.T) {
	l := newEpochLog()
	q := leading(l, nil)
	q.Begin()
	publishFrom(q, 1, 1, 2)
	if b := publishFrom(q, 1, 4); true {
		l.flush(q)
		if !b.Lost() || !b.Completed {
			t.Errorf("a publication behind a gap: lost %v, answered %v", b.Lost(), b.Completed)
		}
	}
	if b := publishFrom(q, 1, 2, 3, 4); true { // half of it was taken
		l.flush(q)
		if b.Lost() || !b.Completed {
			t.Errorf("a publication that comes again: lost %v, answered %v", b.Lost(), b.Completed)
		}
	}
	got, _ := all(t, q, l)
	equal(t, "messages", got, span(1, 5))
	q.Drop()
}

func TestNextRunOfANodeBeginsAnew(t *testing.T) {
	l := newEpochLog()
	q := leading(l, nil)
	q.Begin()
	publishFrom(q, 1, 1, 2)
	p := &Publication{Batch: &Batch{First: 1, Last: 1}, Origin: &Origin{Publisher: true, Queue: 5, Run: 10, First: 1, Open: 1}}
	p.Block.Append(rec(3, 16, true))
	p.Batch.Add()
	q.Publish(p)
	late := publishFrom(q, 1, 3, 4) // the link of the process before had this left
	l.flush(q)
	if !late.Lost() {
		t.Error("messages of a run that is over were taken")
	}
	if n := len(l.states); n != 1 {
		t.Errorf("%d states for one node, want 1", n)
	}
	got, _ := all(t, q, l)
	equal(t, "messages", got, span(1, 4))
	q.Drop()
}

// TestLettersOfAConvertedQueue sends letters again that a queue got before it was replicated.
func TestLettersOfAConvertedQueue(t *testing.T) {
	l := newEpochLog()
	l.apply(&block.Op{Kind: block.OpState, Desc: originDesc(3), Records: (&origin{run: 4, taken: 300}).encode()})
	q := leading(l, func(o *Options) { o.MaxPriority = 1 })
	q.Begin()
	for i := range uint64(2) { // the highest that was taken, and the next one
		p := &Publication{Batch: &Batch{First: 1, Last: 1}, SenderRetains: true, Origin: &Origin{Queue: 3, Run: 4, First: 300 + i, Open: 300}}
		r := rec(300+i, 16, true)
		r.Priority = 1
		p.Block.Append(r)
		p.Batch.Add()
		q.Publish(p)
	}
	l.flush(q)
	got, _ := all(t, q, l)
	equal(t, "letters", got, []uint64{301})
	q.Drop()
}

func TestExpiryWaitsForTheLog(t *testing.T) {
	now := time.Now().UnixMilli()
	var letters []uint64
	l := newEpochLog()
	q := leading(l, func(o *Options) {
		o.Now = func() int64 { return now }
		o.Settings = NoSettings
		o.Settings.DeadLetters = true
		o.Router.DeadLetter = func(b *DeadLetterBatch) {
			for _, r := range b.Records {
				letters = append(letters, ids(Piece{Records: r.Record, Tail: r.Tail, Count: 1})...)
			}
			if ops := b.Source([]int{0}); ops != nil {
				t.Errorf("%d operations for a transaction with another log", len(ops))
			}
			b.Done()
		}
	})
	q.Begin()
	p := &Publication{}
	r := rec(1, 16, true)
	r.Arrived, r.Deadline = now-10, now-5
	p.Block.Append(r)
	q.Publish(p)
	if s := status(t, q); s.Ready != 1 {
		t.Fatalf("%+v, want the message until the log has it", s)
	}
	l.flush(q)
	if s := status(t, q); s.Ready != 0 {
		t.Fatalf("%+v, want nothing", s)
	}
	equal(t, "dead letters", letters, []uint64{1})
	q.Drop()
}

// TestExpiryKeepsWhatClientsHold has the last ready message expire while a client holds one that
// was requeued when its link was lost.
func TestExpiryKeepsWhatClientsHold(t *testing.T) {
	now := time.Now().UnixMilli()
	l := newEpochLog()
	q := leading(l, func(o *Options) { o.Now = func() int64 { return now } })
	q.Begin()
	s := newSink()
	c := consume(t, q, s)
	publish(q, 1, 2, 16, true)
	l.flush(q)
	held := []Range{{s.offsets[0], s.offsets[0]}}
	q.Cancel(c)
	q.Settle(&Settlement{Consumer: c, Outcome: Requeue, Ranges: held})
	back := &Consumer{Receiver: s, Returning: true, Held: held, Prefetch: 1}
	if err := q.Consume(back); err != nil || len(back.Void) > 0 {
		t.Fatal(err, back.Void)
	}
	p := &Publication{}
	r := rec(2, 16, true)
	r.Arrived, r.Deadline = now, now+1000
	p.Block.Append(r)
	q.Publish(p)
	l.flush(q)
	q.call(func() { now += 2000 })
	if st := status(t, q); st.Ready != 0 || st.Unacked != 1 {
		t.Fatalf("%+v, want one message with the client", st)
	}
	q.Settle(&Settlement{Consumer: back, Outcome: Requeue, Ranges: held})
	l.flush(q)
	equal(t, "delivered", s.taken(), []uint64{1, 1})
	q.Drop()
}

func TestQueueAfterStepDown(t *testing.T) {
	l := newEpochLog()
	q := leading(l, nil)
	waits := publish(q, 1, 2, 16, true) // paused
	s := newSink()
	if err := q.Consume(&Consumer{Receiver: s, Returning: true}); err != nil {
		t.Fatal(err)
	}
	q.StepDown()
	late := publish(q, 2, 3, 16, true)
	settled(q)
	for _, b := range []*Batch{waits, late} {
		if !b.Completed || !b.Lost() {
			t.Errorf("publication %d: answered %v, lost %v", b.First, b.Completed, b.Lost())
		}
	}
	_, _, _, err := q.Get(true)
	for what, err := range map[string]error{"get": err, "consume": q.Consume(&Consumer{Receiver: s})} {
		if !errors.Is(err, ErrUnavailable) {
			t.Errorf("%s: %v, want %v", what, err, ErrUnavailable)
		}
	}
	if !s.cancelled {
		t.Error("the consumer was not told")
	}
	if n := len(l.pending); n != 0 {
		t.Errorf("%d operations for the log", n)
	}
}

// TestLettersForSeveralKeepTheirNumbers has letters for two queues in flight when the leader goes.
// They are routed again, and no letter may have their former numbers: a queue that has got them
// would take those for repetitions.
func TestLettersForSeveralKeepTheirNumbers(t *testing.T) {
	const to, other = 8, 9
	office := newPostOffice(to)
	o := func(o *Options) {
		o.Settings = NoSettings
		o.Settings.DeadLetters = true
		o.Router.DeadLetter, o.Router.WhenReachable = office.deadLetter, office.reach
	}
	l := newEpochLog()
	q := leading(l, o)
	q.Begin()
	publish(q, 1, 11, 16, true)
	l.flush(q)
	drop := func(n int) {
		s := newSink()
		c := consume(t, q, s)
		l.flush(q)
		q.Settle(&Settlement{Consumer: c, Outcome: Drop, Ranges: []Range{{s.offsets[0], s.offsets[n-1]}}})
		q.Cancel(c)
		q.Settle(&Settlement{Consumer: c, Outcome: Return, Ranges: []Range{{s.offsets[n], s.offsets[len(s.offsets)-1]}}})
		l.flush(q)
	}
	drop(3)
	office.to = []uint64{to, other}
	drop(3)
	sent := func() (numbers []uint64) {
		for _, b := range office.sent[to] {
			for i := range b.Records {
				numbers = append(numbers, b.Origin(i, 0).First)
			}
		}
		return numbers
	}
	equal(t, "numbers", sent(), span(1, 7))
	q, l = failover(q, l, 0, o)
	office.sent, office.to = map[uint64][]*DeadLetterBatch{}, []uint64{to}
	q.Begin()
	l.flush(q)
	drop(1)
	equal(t, "numbers of the next leader", sent(), []uint64{1, 2, 3, 7, 8, 9, 10})
	q.Drop()
	settled(q)
}

// TestLettersSurviveTheirLeader has dead letters arrive whose answers are lost with the leader of
// the queue that sent them.
func TestLettersSurviveTheirLeader(t *testing.T) {
	const to = 8
	office := newPostOffice(to)
	o := func(o *Options) {
		o.Settings = NoSettings
		o.Settings.DeadLetters = true
		o.Router.DeadLetter, o.Router.WhenReachable = office.deadLetter, office.reach
	}
	l := newEpochLog()
	q := leading(l, o)
	q.Begin()
	s := newSink()
	c := consume(t, q, s)
	publish(q, 1, 11, 16, true)
	l.flush(q)
	q.Settle(&Settlement{Consumer: c, Outcome: Drop, Ranges: []Range{{s.offsets[0], s.offsets[5]}}})
	settled(q)
	if len(office.sent[to]) > 0 {
		t.Fatal("letters were sent before the log knows their numbers")
	}
	l.flush(q)
	if len(office.sent[to]) != 1 {
		t.Fatalf("%d parcels were sent, want 1", len(office.sent[to]))
	}
	was := office.sent[to][0]
	q, l = failover(q, l, 0, o)
	if st := status(t, q); st.Ready != 4 {
		t.Fatalf("%+v, want 4 messages ready", st)
	}
	office.sent[to] = nil
	q.Begin()
	l.flush(q)
	if len(office.sent[to]) != 1 {
		t.Fatalf("%d parcels were sent again, want 1", len(office.sent[to]))
	}
	now := office.sent[to][0]
	if a, b := was.Origin(0, 0), now.Origin(0, 0); *a != *b || len(was.Records) != len(now.Records) || was.Reason != now.Reason {
		t.Errorf("%d letters %+v were sent again as %d letters %+v", len(was.Records), a, len(now.Records), b)
	}
	office.answer(to, 1)
	l.flush(q)
	got, _ := all(t, q, l)
	equal(t, "what is left", got, span(7, 11))
	q.call(q.log.flushAcked)
	l.flush(q)
	q, l = failover(q, l, 0, o)
	if st := status(t, q); st.DeadLetters != 0 || st.Ready != 4 {
		t.Errorf("%+v after the answer, want 4 messages ready", st)
	}
	q.Drop()
	settled(q)
	l.claim(10)
}

// TestOffsetsAreUsedOnce has a queue give up all that it gets, unseen, and then lose its leader
// twice: what comes to the next one must not be taken for dead letters that have arrived.
func TestOffsetsAreUsedOnce(t *testing.T) {
	const to = 8
	for _, c := range []struct {
		unmarked bool // as by earlier releases
		stopped  bool // in order, and without a note of dead letters
	}{{}, {unmarked: true}, {stopped: true}} {
		office := newPostOffice(to)
		set := NoSettings
		set.DeadLetters, set.MaxLength = !c.stopped, 0
		letters := 2
		if c.stopped {
			letters = 0
		}
		o := func(o *Options) {
			o.Settings, o.Router.DeadLetter, o.Router.WhenReachable = set, office.deadLetter, office.reach
			if c.unmarked {
				o.Recovered.Mark = implicitMark
			}
		}
		l := newEpochLog()
		q := leading(l, o)
		q.Begin()
		publish(q, 1, 3, 16, true)
		l.flush(q)
		office.answer(to, 1)
		l.flush(q)
		q.call(q.log.flushAcked)
		l.flush(q)
		if st := status(t, q); st.Ready+st.DeadLetters != 0 || len(office.got[to]) != letters {
			t.Fatalf("%+v, and %d dead letters have arrived, want an empty queue and %d", st, len(office.got[to]), letters)
		}
		used := q.backlog.subqueues[0].next
		unheard := 0
		if c.stopped {
			q.Stop()
			l.claim(10)
			unheard = 10
		}
		set.MaxLength = NoSettings.MaxLength
		for range 2 {
			q, l = failover(q, l, unheard, o)
			unheard = 0
			if next := q.backlog.subqueues[0].next; next < used {
				t.Errorf("%+v: offsets are given from %d on, and were up to %d", c, next, used)
			}
			q.Begin()
			if st := status(t, q); st.DeadLetters != 0 {
				t.Fatalf("%+v: new messages are dead letters: %+v", c, st)
			}
			publish(q, 11, 13, 16, true)
			l.flush(q)
		}
		if st := status(t, q); st.Ready != 4 || len(office.sent[to]) != 0 {
			t.Errorf("%+v: %+v and %d parcels, want 4 messages ready", c, st, len(office.sent[to]))
		}
		q.Drop()
		settled(q)
	}
}

func TestSequenceStates(t *testing.T) {
	g := &progress{run: 1<<63 + 5, taken: 300, refused: []Range{{1, 1}, {7, 200}, {299, 299}}}
	b := g.encode()
	got := decodeProgress(b)
	if got == nil || got.run != g.run || got.taken != g.taken || !slices.Equal(got.refused, g.refused) {
		t.Errorf("%+v, want %+v", got, g)
	}
	for n := range len(b) {
		if got := decodeProgress(b[:n]); got != nil && n != 16 && len(got.refused) == len(g.refused) {
			t.Errorf("%d of %d bytes give %+v", n, len(b), got)
		}
	}
}

// TestClaimGetsOnlyFreeMessages claims the inner messages of a block after each subset of them was claimed.
func TestClaimGetsOnlyFreeMessages(t *testing.T) {
	const n = 6
	for subset := range 1 << n {
		r := &block.Recovered{Mark: n + 2, Blocks: []block.Desc{{Count: n + 2, Persistent: n + 2, Size: 480, Bodies: 128}}}
		q := New(Options{ID: 1, Replicated: true, Log: instantLog{}, Recovered: r})
		var earlier []Range
		for offset := range uint64(n) {
			if subset>>offset&1 == 1 {
				earlier = appendRange(earlier, Range{offset + 1, offset + 1})
			}
		}
		if void, _, err := q.Claim(earlier); err != nil || len(void) > 0 {
			t.Fatalf("the claim of %v is void for %v, error %v", earlier, void, err)
		}
		void, _, err := q.Claim([]Range{{1, n}})
		if err != nil || !slices.Equal(void, earlier) {
			t.Errorf("after the claim of %v, that of all is void for %v, error %v", earlier, void, err)
		}
		q.Begin()
		if s := status(t, q); s.Unacked != n || s.Ready != 2 {
			t.Errorf("after the claims of %v and of all: %+v", earlier, s)
		}
		q.Drop()
	}
}

// BenchmarkReclaim has 10,000 consumers come back, each with 100 messages that lie apart. ns/op is
// for one message.
func BenchmarkReclaim(b *testing.B) {
	const each = 100
	for _, consumers := range []int{1000, 10_000} {
		b.Run(fmt.Sprint(consumers), func(b *testing.B) {
			r := &block.Recovered{Mark: uint64(consumers * each)}
			for base := 0; base < consumers*each; base += 500 {
				r.Blocks = append(r.Blocks, block.Desc{Base: uint64(base), Count: 500, Persistent: 500, Size: 30_000, Bodies: 8000})
			}
			list := make([]*Consumer, consumers)
			for i := range list {
				list[i] = &Consumer{Receiver: newSink(), Returning: true}
				for j := range each {
					at := uint64(j*consumers + i)
					list[i].Held = append(list[i].Held, Range{at, at})
				}
			}
			b.ResetTimer()
			for n := 0; n < b.N; n += consumers * each {
				q := New(Options{ID: 1, Replicated: true, Log: instantLog{}, Recovered: r})
				for _, c := range list {
					if err := q.Consume(c); err != nil || len(c.Void) > 0 {
						b.Fatal(err, c.Void)
					}
				}
				q.Begin()
				if s, err := q.Status(); err != nil || s.Unacked != consumers*each || s.Ready != 0 {
					b.Fatal(s, err)
				}
				q.Drop()
			}
		})
	}
}

// BenchmarkReplicated publishes numbered messages of 16 bytes to a replicated queue and delivers
// them; ns/op is per message.
func BenchmarkReplicated(b *testing.B) {
	for _, size := range []int{1, 100} {
		b.Run(fmt.Sprintf("block=%d", size), func(b *testing.B) {
			q := New(Options{ID: 1, Replicated: true, Log: instantLog{}})
			q.Begin()
			var total atomic.Int64
			if err := q.Consume(&Consumer{Receiver: &counter{q: q, every: size, total: &total}}); err != nil {
				b.Fatal(err)
			}
			var one block.Block
			for range size {
				one.Append(rec(1, 16, false))
			}
			flow := flowWindow{make(chan struct{}, max(2, 4000/size))}
			b.ReportAllocs()
			b.ResetTimer()
			sent := 0
			for ; sent < b.N; sent += size {
				p := &Publication{Block: one, Flow: flow, Batch: &Batch{First: 1, Last: uint64(size)},
					Origin: &Origin{Publisher: true, Queue: 1, Run: 1, First: uint64(sent) + 1, Open: uint64(sent) + 1}}
				p.Block.Records = append(block.GetArena(len(one.Records)), one.Records...)
				p.Batch.Add()
				flow.room <- struct{}{}
				q.Publish(p)
			}
			testwait.Until(b, "delivery", func() bool { return total.Load() == int64(sent) })
			b.StopTimer()
			q.Drop()
		})
	}
}

// TestRefusedLettersWaitForRoutes fills a queue under reject-publish-dlx while its node is behind.
func TestRefusedLettersWaitForRoutes(t *testing.T) {
	t.Parallel()
	var ready atomic.Pointer[func()]
	var routed atomic.Int32
	l := newEpochLog()
	q := leading(l, func(o *Options) {
		o.Settings = NoSettings
		o.Settings.MaxLength, o.Settings.Overflow, o.Settings.DeadLetters = 1, RejectPublishDLX, true
		o.Router.Outdated = func(f func()) bool { return ready.CompareAndSwap(nil, &f) }
		o.Router.DeadLetter = func(b *DeadLetterBatch) {
			routed.Add(int32(len(b.Records)))
			b.Done()
		}
	})
	publish(q, 1, 4, 16, true)
	q.Begin()
	testwait.Until(t, "the queue to refuse", func() bool { l.flush(q); return ready.Load() != nil || routed.Load() > 0 })
	if l.flush(q); routed.Load() != 0 {
		t.Fatal("a letter went before the routes were current")
	}
	(*ready.Load())()
	testwait.Until(t, "the letters to go", func() bool { l.flush(q); return routed.Load() == 2 })
	q.StepDown()
}

// TestDeadLettersWaitForRoutes has two leaders start with old metadata. The first has a letter to
// route, and the second finds it in line for its target.
func TestDeadLettersWaitForRoutes(t *testing.T) {
	t.Parallel()
	var ready func()
	var calls atomic.Int32
	stale := func(o *Options) {
		o.Settings = NoSettings
		o.Settings.MaxLength, o.Settings.DeadLetters = 0, true
		o.Router.WhenCurrent = func(f func()) { ready = f }
		o.Router.DeadLetter = func(b *DeadLetterBatch) {
			if calls.Add(1); b.To == 0 {
				b.SendLater(2, 0)
				b.Done()
			}
		}
	}
	l := newEpochLog()
	q := leading(l, stale)
	publish(q, 1, 2, 16, true)
	for _, want := range []int32{2, 1} {
		q.Begin()
		if l.flush(q); calls.Load() != 0 {
			t.Fatal("a letter went before the routes were current")
		}
		ready()
		testwait.Until(t, "the letter to go", func() bool { l.flush(q); return calls.CompareAndSwap(want, 0) })
		q, l = failover(q, l, 0, stale)
	}
	q.StepDown()
}
