package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

// A consumer that returns has the role and the deliveries of its former self.
func TestSuccessorOfAbsentConsumer(t *testing.T) {
	onFakeTime(t, func(o *Options) { o.SingleActive = true }, func(t *testing.T, q *Queue) {
		former, other, back := &Consumer{Receiver: &sink{room: 4}, Tracked: true}, newSink(), newSink()
		testmust.Succeed(t, q.Consume(former))
		consume(t, q, other)
		publish(q, 0, 8, 10, true)
		synctest.Wait()
		expectSame(t, "kept", KeepAbsent(q, func() []Range { return []Range{{0, 3}} }), true)
		c := &Consumer{Receiver: back, Tracked: true, Returning: true, Prefetch: 4, Succeeds: &Succession{former, []Range{{1, 3}}}}
		testmust.Succeed(t, q.Consume(c))
		synctest.Wait()
		equal(t, "within the prefetch", back.taken(), []uint64{4})
		ReleaseAbsent(q, []Range{{0, 0}}, nil, nil)
		ack(q, c, 1, 2)
		synctest.Wait()
		equal(t, "after the release", back.taken(), []uint64{4, 0, 5})
		equal(t, "the waiting consumer", other.taken(), nil)
	})
}

// farSink is a channel on another node.
type farSink struct {
	sink
	recall func(done func())
}

func (s *farSink) Recall(done func()) bool {
	go s.recall(done)
	return true
}

func TestGetRecallsWhatWasSentAhead(t *testing.T) {
	onFakeTime(t, func(*Options) {}, func(t *testing.T, q *Queue) {
		far := &farSink{sink: sink{room: 2}, recall: func(func()) {}}
		c := &Consumer{Receiver: far, Shared: new(SharedPrefetch), Prefetch: 5}
		c.Shared.Set(2)
		testmust.Succeed(t, q.Consume(c))
		publish(q, 0, 2, 10, true)
		get := func() []any {
			synctest.Wait()
			began := time.Now()
			p, _, _, err := q.Get(true)
			return []any{ids(p), err, time.Since(began)}
		}
		expectSame(t, "from a silent node", get(), "[[] <nil> 1s]")
		far.recall = func(done func()) { done() }
		expectSame(t, "if the channel has taken all", get(), "[[] <nil> 0s]")
		far.recall = func(done func()) {
			q.Settle(&Settlement{Consumer: c, Outcome: Return, Ranges: []Range{{1, 1}}})
			done()
		}
		expectSame(t, "if it has not", get(), "[[1] <nil> 0s]")
	})
}

func TestDeliveriesWaitForALostConsumer(t *testing.T) {
	onFakeTime(t, func(o *Options) { o.Settings.AwaitsLost = 1000 }, func(t *testing.T, q *Queue) {
		c, other := consume(t, q, newSink()), newSink()
		publish(q, 0, 3, 10, true)
		synctest.Wait()
		c.Lost.Store(true)
		q.Cancel(c)
		q.Settle(&Settlement{Consumer: c, Outcome: Cut, Ranges: []Range{{0, 2}}})
		consume(t, q, other)
		for _, want := range [][]uint64{nil, span(0, 3)} {
			time.Sleep(999 * time.Millisecond)
			equal(t, "delivered to another", other.taken(), want)
		}
	})
}

func TestLostConsumerDoesNotShortenARetry(t *testing.T) {
	settings := func(o *Options) {
		o.Settings.AwaitsLost, o.Settings.Retry = 1000, Retry{Failed: true, Min: 5000, Max: 5000}
	}
	onFakeTime(t, settings, func(t *testing.T, q *Queue) {
		failing, other, held := consume(t, q, newSink()), newSink(), []Range{{0, 0}}
		publish(q, 0, 1, 10, true)
		synctest.Wait()
		q.Settle(&Settlement{Consumer: failing, Outcome: Requeue, Ranges: held})
		q.Cancel(failing)
		late := &Consumer{Receiver: newSink(), Returning: true, Held: held}
		testmust.Succeed(t, q.Consume(late))
		late.Lost.Store(true)
		q.Cancel(late)
		q.Settle(&Settlement{Consumer: late, Outcome: Cut, Ranges: held})
		consume(t, q, other)
		for _, want := range [][]uint64{nil, span(0, 1)} {
			time.Sleep(4999 * time.Millisecond) // fake time: to just before the retry, then past it
			equal(t, "delivered to another", other.taken(), want)
		}
	})
}

func TestSuccessorHoldsTheGroupsOfItsDeliveries(t *testing.T) {
	onFakeTime(t, func(o *Options) { o.Settings.Groups = &Grouping{By: "routing-key", MaxInFlight: 2} }, func(t *testing.T, q *Queue) {
		former, back := &Consumer{Receiver: &sink{room: 2}, Tracked: true}, newSink()
		testmust.Succeed(t, q.Consume(former))
		publishKeyed(q, 0, 6, 2)
		synctest.Wait()
		testmust.Succeed(t, q.Consume(&Consumer{Receiver: back, Tracked: true, Returning: true, Succeeds: &Succession{former, []Range{{0, 1}}}}))
		synctest.Wait()
		equal(t, "the second of each group", back.taken(), []uint64{2, 3})
	})
}
