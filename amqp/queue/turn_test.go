package queue

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestConsumersBeforeLimits: what a consumer with room would get at once, were it not for the log,
// is neither given up nor in the way of others.
func TestConsumersBeforeLimits(t *testing.T) {
	for _, engine := range []struct {
		name string
		new  func(*epochLog, Settings) *Queue
	}{
		{"replicated", func(l *epochLog, s Settings) *Queue {
			q := leading(l, func(o *Options) { o.Settings = s })
			q.Begin()
			return q
		}},
		{"restarted", func(l *epochLog, s Settings) *Queue { // its first delivery needs a higher mark
			return New(Options{ID: 1, Name: "q", Durable: true, Log: l.scriptLog, Recovered: &block.Recovered{Mark: 5000}, Settings: s})
		}},
	} {
		for _, c := range []struct {
			name   string
			change func(*Settings)
		}{
			{"no time", func(s *Settings) { s.MessageTTL = 0 }},
			{"no length", func(s *Settings) { s.MaxLength = 0 }},
			{"no bytes", func(s *Settings) { s.MaxBytes = 0 }},
			{"reject-publish", func(s *Settings) { s.MaxLength, s.Overflow = 1, RejectPublish }},
			{"reject-publish by bytes", func(s *Settings) { s.MaxBytes, s.Overflow = 16, RejectPublish }},
		} {
			t.Run(engine.name+" "+c.name, func(t *testing.T) {
				l, set := newEpochLog(), NoSettings
				c.change(&set)
				q := engine.new(l, set)
				a, b := newSink(), newSink()
				consume(t, q, a)
				consume(t, q, b)
				var batches []*Batch
				for id := range uint64(4) {
					batches = append(batches, publish(q, id, id+1, 16, true))
					settled(q)
				}
				l.flush(q)
				equal(t, "messages of the first consumer", a.taken(), []uint64{0, 2})
				equal(t, "messages of the second consumer", b.taken(), []uint64{1, 3})
				for id, b := range batches {
					if !b.Completed || len(b.Refused()) > 0 {
						t.Errorf("message %d: answered %t, refused %v", id, b.Completed, b.Refused())
					}
				}
				q.Drop()
			})
		}
	}
}

// TestSingleActiveConsumerKeepsOrder: when the channel of the active consumer closes, the next one
// gets what it had before all else.
func TestSingleActiveConsumerKeepsOrder(t *testing.T) {
	handoverTime = time.Hour
	defer func() { handoverTime = 0 }()
	q := New(Options{ID: 1, Name: "q", Log: newScriptLog(), SingleActive: true})
	defer q.Drop()
	first, next, last := newSink(), newSink(), newSink()
	a := &Consumer{Receiver: first, Prefetch: 3}
	if err := q.Consume(a); err != nil {
		t.Fatal(err)
	}
	b := consume(t, q, next)
	publish(q, 1, 7, 16, false)
	settled(q)
	equal(t, "messages of the active consumer", first.taken(), span(1, 4))
	q.Cancel(a)
	q.Settle(&Settlement{Consumer: a, Outcome: Requeue, Ranges: []Range{{first.offsets[0], first.offsets[2]}}})
	settled(q)
	equal(t, "messages of the next one", next.taken(), span(1, 7))

	c := consume(t, q, last)
	handoverTime = time.Millisecond
	q.Cancel(b) // and goes on with what it has
	publish(q, 7, 9, 16, false)
	testwait.Until(t, "the last consumer to get what is new", func() bool { return len(last.taken()) == 2 })
	q.Cancel(c)
}

// TestReturnsAreFree: with a limit that nobody has set, only failures count.
func TestReturnsAreFree(t *testing.T) {
	set := NoSettings
	set.DeliveryLimit, set.ReturnsAreFree = 1, true
	q := New(Options{ID: 1, Name: "q", Log: newScriptLog(), Settings: set})
	defer q.Drop()
	publish(q, 1, 2, 16, false)
	for i, how := range []Outcome{Release, Cut, Release, Requeue, Cut, Release, Requeue} {
		p, _, ok, err := q.Get(false)
		if !ok || err != nil {
			t.Fatalf("delivery %d: %t, %v", i, ok, err)
		}
		q.Settle(&Settlement{Outcome: how, Ranges: []Range{{p.First, p.First}}})
	}
	if s := status(t, q); s != (Status{}) {
		t.Errorf("after the second failure: %+v", s)
	}
}

// TestGetEndsWithItsCaller: a call whose deadline has passed takes no message.
func TestGetEndsWithItsCaller(t *testing.T) {
	q := New(Options{ID: 1, Name: "q", Log: newScriptLog()})
	defer q.Drop()
	publish(q, 1, 2, 16, false)
	if _, _, _, err := q.GetUntil(true, time.Now().Add(-time.Millisecond)); !errors.Is(err, ErrUnavailable) {
		t.Errorf("a call that came too late: %v", err)
	}
	if p, _, ok, err := q.GetUntil(true, time.Now().Add(time.Minute)); !ok || err != nil || !slices.Equal(ids(p), []uint64{1}) {
		t.Errorf("the next one got %v, %t, %v; want the first message", ids(p), ok, err)
	}
}

// hesitant is a sink that calls during at the start of its second Reserve.
type hesitant struct {
	*sink
	calls  int
	during func(*Consumer)
}

func (h *hesitant) Reserve(c *Consumer, n int) int {
	if h.calls++; h.calls == 2 {
		h.during(c)
	}
	return h.sink.Reserve(c, n)
}

// TestRoomAfterRequeue: a client returns a message and then makes room for one, both while the queue
// is offering it the next.
func TestRoomAfterRequeue(t *testing.T) {
	q := New(Options{ID: 1, Name: "q", Log: newScriptLog(), Settings: NoSettings})
	defer q.Drop()
	h := &hesitant{sink: &sink{room: 1}}
	h.during = func(c *Consumer) {
		q.Settle(&Settlement{Consumer: c, Outcome: Release, Ranges: []Range{{h.offsets[0], h.offsets[0]}}})
		h.room = 1
		q.Wake(c)
	}
	consume(t, q, h)
	for id := range uint64(2) {
		publish(q, id, id+1, 16, false)
		settled(q)
	}
	equal(t, "deliveries", h.taken(), []uint64{0, 0})
}
