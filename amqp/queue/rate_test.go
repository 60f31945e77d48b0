package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
)

// ratedQueue is a transient queue with a delivery rate, in fake time.
type ratedQueue struct {
	*Queue
	t        *testing.T
	settings Settings
	sinks    []*sink
}

// withRatedQueue runs a test on a queue of 3,000 messages, once with message groups and once without.
func withRatedQueue(t *testing.T, rate string, test func(*ratedQueue)) {
	t.Parallel()
	for _, set := range []Settings{NoSettings, byRoutingKey(1000)} {
		synctest.Test(t, func(t *testing.T) {
			set.DeliveryRate = ParseRate(rate)
			now := func() int64 { return time.Now().UnixMilli() }
			q := &ratedQueue{Queue: New(Options{ID: 1, Log: newScriptLog(), Settings: set, Now: now}), t: t, settings: set}
			defer q.Stop()
			publishKeyed(q.Queue, 0, 3000, 500)
			test(q)
		})
	}
}

func (q *ratedQueue) addConsumer() *Consumer {
	s := newSink()
	q.sinks = append(q.sinks, s)
	return consume(q.t, q.Queue, s)
}

func (q *ratedQueue) setRate(rate string) {
	q.settings.DeliveryRate = ParseRate(rate)
	q.Configure(q.settings)
}

// expect lets time pass, and compares the number of all deliveries so far.
func (q *ratedQueue) expect(after time.Duration, want int) {
	q.t.Helper()
	time.Sleep(after)
	synctest.Wait()
	got := 0
	for _, s := range q.sinks {
		got += len(s.taken())
	}
	if got != want {
		q.t.Fatalf("%d deliveries, want %d", got, want)
	}
}

func TestRateIsShared(t *testing.T) {
	withRatedQueue(t, "100/s", func(q *ratedQueue) {
		time.Sleep(time.Hour) // earns no more than one burst
		for range 4 {
			q.addConsumer()
		}
		q.expect(time.Millisecond, 11)
		for i := 1; i <= 1000; i++ {
			q.expect(10*time.Millisecond, 11+i)
		}
		for i, s := range q.sinks {
			if n := len(s.taken()); n < 240 {
				q.t.Errorf("consumer %d has %d of 1,011 messages", i, n)
			}
		}
		if !q.Waits().RateLimited || q.Saturated() != 0 {
			q.t.Errorf("%+v, and %d ms are blamed on the consumers", q.Waits(), q.Saturated())
		}
	})
}

func TestRateChangesAtOnce(t *testing.T) {
	withRatedQueue(t, "1000/s", func(q *ratedQueue) {
		q.setRate("1/h")
		q.addConsumer()
		q.expect(time.Minute, 1)
		q.setRate("10/s")
		q.expect(0, 1)
		q.expect(time.Second, 11)
		q.setRate("")
		q.expect(0, 3000)
		if q.Waits().RateLimited {
			q.t.Error("a queue without a rate is limited")
		}
	})
}

func TestRateCountsRedeliveries(t *testing.T) {
	withRatedQueue(t, "30/m", func(q *ratedQueue) {
		c := q.addConsumer()
		q.expect(0, 1)
		q.Settle(&Settlement{Consumer: c, Outcome: Requeue, Ranges: []Range{{0, 0}}})
		q.expect(time.Second, 1)
		if a, err := q.Query(c, Query{Kind: QueryPending}); a.More || err != nil {
			q.t.Errorf("a drain would wait for the rate: %v", err)
		}
		q.expect(time.Second, 2)
		equal(q.t, "deliveries", q.sinks[0].taken(), []uint64{0, 0})
	})
}

func TestRateLimitsGet(t *testing.T) {
	withRatedQueue(t, "30/m", func(q *ratedQueue) {
		for second := range 10 {
			if _, _, ok, err := q.Get(true); ok != (second%2 == 0) || err != nil {
				q.t.Fatalf("after %d s, Get returns %t, %v", second, ok, err)
			}
			time.Sleep(time.Second)
		}
		if !q.Waits().RateLimited {
			q.t.Error("the queue is not limited after it has refused a get")
		}
		time.Sleep(fullFor * time.Millisecond)
		if q.Waits().RateLimited {
			q.t.Error("the queue is limited although nobody asks for a message")
		}
	})
}

func TestRateLeavesDropsAlone(t *testing.T) {
	withRatedQueue(t, "1/h", func(q *ratedQueue) {
		q.settings.MaxLength = 5
		q.Configure(q.settings)
		if s := status(q.t, q.Queue); s.Ready != 5 {
			q.t.Errorf("%d ready messages, want 5", s.Ready)
		}
		q.addConsumer()
		q.expect(0, 1)
	})
}

func TestRateEndsDemand(t *testing.T) {
	withRatedQueue(t, "1/h", func(q *ratedQueue) {
		if _, err := q.Purge(); err != nil {
			q.t.Fatal(err)
		}
		q.addConsumer()
		d := q.WatchDemand()
		defer d.Close()
		before := d.wanted.Load()
		publishKeyed(q.Queue, 0, 2, 2)
		q.expect(0, 1)
		if after := d.wanted.Load(); !before || after {
			q.t.Errorf("demand was %t and is %t, want it to end", before, after)
		}
	})
}

func TestRateAfterRestart(t *testing.T) {
	withRatedQueue(t, "1/h", func(q *ratedQueue) {
		q.settings.Paused = true
		q.Queue = New(Options{ID: 2, Log: newScriptLog(), Settings: q.settings, Now: q.opts.Now, Recovered: &block.Recovered{}})
		defer q.Stop()
		time.Sleep(59 * time.Minute)
		q.settings.Paused = false
		q.Configure(q.settings)
		publishKeyed(q.Queue, 0, 2, 2)
		q.addConsumer()
		q.expect(59*time.Second, 0)
		q.expect(2*time.Second, 1)
	})
}

func TestRateEarnsNothingOnAStandby(t *testing.T) {
	withRatedQueue(t, "30/m", func(q *ratedQueue) {
		q.settings.Role = Copy
		q.Configure(q.settings)
		time.Sleep(time.Minute)
		q.settings.Role = Serving
		q.Configure(q.settings)
		q.addConsumer()
		q.expect(time.Second, 0)
		q.expect(2*time.Second, 1)
	})
}

func TestUnthrottledConsumerLeavesTheRateToOthers(t *testing.T) {
	withRatedQueue(t, "30/m", func(q *ratedQueue) {
		s := newSink()
		q.sinks = append(q.sinks, s)
		mover := &Consumer{Receiver: s, Prefetch: 100, Unthrottled: true}
		if err := q.Consume(mover); err != nil {
			q.t.Fatal(err)
		}
		q.expect(0, 100)
		for _, want := range []bool{true, false} { // the bucket still has its one token
			if _, _, ok, err := q.Get(true); ok != want || err != nil {
				q.t.Errorf("basic.get: %t, %v; want %t", ok, err, want)
			}
		}
		q.addConsumer()
		q.expect(5*time.Second, 102)
	})
}
