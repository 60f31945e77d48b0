package queue

import "testing"

// isolating returns a queue with a delivery limit of 1, whose messages 1 to 3 have lost a consumer.
func isolating(t *testing.T, clock *clockAt, adopted bool) *Queue {
	q, _ := retrying(t, clock, Retry{}, func(o *Options) {
		o.Settings.DeliveryLimit = 1
		o.Features.Isolates = func() bool { return adopted }
	})
	publish(q, 1, 4, 10, false)
	c := consume(t, q, newSink())
	settled(q)
	q.Cancel(c)
	returned(q, c, Abandon, 0, 2)
	return q
}

func TestIsolationWaitsForTheUpgrade(t *testing.T) {
	q, s := isolating(t, newClock(1000), false), newSink()
	consume(t, q, s)
	settled(q)
	equal(t, "delivered", s.taken(), span(1, 4))
}

// A job that ends its consumer only after batchPatience gets company, which survives it.
func TestSlowCrashCostsOneMessage(t *testing.T) {
	clock := newClock(1000)
	q, s := isolating(t, clock, true), newSink()
	c := consume(t, q, s)
	settled(q)
	for _, step := range []struct {
		ms   int64
		want []uint64
	}{{batchPatience - 1, span(1, 2)}, {1, span(1, 4)}} {
		clock.Add(step.ms)
		q.call(q.isolation.review)
		settled(q)
		equal(t, "delivered", s.taken(), step.want)
	}
	q.Cancel(c)
	returned(q, c, Abandon, 0, 2)
	next := newSink()
	consume(t, q, next)
	if st := status(t, q); st.Ready != 1 || st.Unacked != 1 {
		t.Errorf("%+v, want two messages, of which one is delivered", st)
	}
	equal(t, "delivered", next.taken(), span(2, 3))
}

// A drain of AMQP 1.0 must not wait for messages that its consumer will not get.
func TestNothingIsPendingForARestrainedConsumer(t *testing.T) {
	q := isolating(t, newClock(1000), true)
	c := consume(t, q, newSink())
	if a, err := Ask(q, c, Query{Kind: QueryPending}); err != nil || a.More {
		t.Errorf("more: %v, error %v", a.More, err)
	}
}
