package queue

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// relay publishes the persistent messages from to to-1 as a source that keeps them.
func relay(q *Queue, o *Origin, from, to uint64) {
	p := &Publication{SenderRetains: true, Origin: o, Batch: &Batch{First: from, Last: to - 1, Complete: func(*Batch) {}}}
	for id := from; id < to; id++ {
		r := rec(id, 16, true)
		r.Arrived = q.opts.Now()
		p.Block.Append(r)
	}
	p.Batch.Add()
	q.Publish(p)
	settled(q)
}

// The node crashes before it has stored a message, and the source sends that again.
func TestResentMessageIsNewOnce(t *testing.T) {
	for name, from := range map[string]*Origin{
		"QoS 2":              {Queue: 9, Run: OnlyRun, First: 1, Open: 1},
		"remote dead letter": {Queue: 9, Run: 1, First: 1, Open: 1},
		"local dead letter":  nil,
	} {
		for _, groups := range []*Grouping{nil, {By: "routing-key", MaxInFlight: 1}} {
			set, s := NoSettings, newSink()
			set.Groups = groups
			q := New(Options{ID: 1, Durable: true, Log: newScriptLog(), Settings: set})
			consume(t, q, s)
			relay(q, from, 0, 1)
			q.Stop()

			log := newScriptLog()
			q = New(Options{ID: 1, Durable: true, Log: log, Settings: set, Recovered: log.recovered(false)})
			consume(t, q, s)
			relay(q, from, 0, 1)
			log.flush(q)
			q.Stop()
			if len(s.again) != 1 {
				t.Errorf("%s, groups %v: deliveries with the flags %v, want one delivery", name, groups, s.again)
			}
		}
	}
}

// The wait for the write changes neither the order nor what limits and deadlines leave to a consumer.
func TestWithheldMessages(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Settings)
		left   int
	}{
		"plain":     {func(*Settings) {}, 2},
		"drop-head": {func(s *Settings) { s.MaxLength = 5 }, 2},
		"reject":    {func(s *Settings) { s.MaxLength, s.Overflow = 5, RejectPublish }, 2},
		"TTL of 0":  {func(s *Settings) { s.MessageTTL = 0 }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			set, s, log := NoSettings, newSink(), newScriptLog()
			c.change(&set)
			q := New(Options{ID: 1, Durable: true, Log: log, Settings: set})
			defer q.Stop()
			if err := q.Consume(&Consumer{Receiver: s, Prefetch: 3}); err != nil {
				t.Fatal(err)
			}
			relay(q, nil, 0, 2)
			log.claim(1)
			relay(q, nil, 2, 4)
			publish(q, 4, 5, 16, false)
			settled(q)
			equal(t, "before the writes", s.taken(), nil)
			log.finish()
			settled(q)
			equal(t, "after the first write", s.taken(), span(0, 2))
			log.flush(q)
			equal(t, "after both", s.taken(), span(0, 3))
			if got := status(t, q).Ready; got != c.left {
				t.Errorf("%d messages are left, want %d", got, c.left)
			}
		})
	}
}

func TestLimitDropsWithheldMessages(t *testing.T) {
	set, s, log := NoSettings, newSink(), newScriptLog()
	set.MaxLength = 1
	q := New(Options{ID: 1, Durable: true, Log: log, Settings: set})
	defer q.Stop()
	relay(q, nil, 0, 3)
	if got := status(t, q).Ready; got != 1 {
		t.Errorf("%d messages are ready, want 1", got)
	}
	consume(t, q, s)
	settled(q)
	equal(t, "before the write", s.taken(), nil)
	log.flush(q)
	equal(t, "delivered", s.taken(), span(2, 3))
}

func TestLimitTakesNoDeadLettersFromConsumers(t *testing.T) {
	for _, overflow := range []Overflow{DropHead, RejectPublish} {
		for _, groups := range []*Grouping{nil, {By: "routing-key", MaxInFlight: 500}} {
			set, s, log := NoSettings, newSink(), newScriptLog()
			set.MaxLength, set.Overflow, set.Groups = 10, overflow, groups
			q := New(Options{ID: 1, Durable: true, Log: log, Settings: set})
			consume(t, q, s)
			relay(q, nil, 0, 10)
			relay(q, nil, 10, 500)
			equal(t, "before the write", s.taken(), nil)
			log.flush(q)
			equal(t, "delivered", s.taken(), span(0, 500))
			q.Stop()
		}
	}
}

func TestLimitReleasesNoExpiredMessage(t *testing.T) {
	for name, fill := range map[string]func(*Queue, Settings){
		"lower limit":   func(q *Queue, set Settings) { set.MaxLength = 0; q.Configure(set) },
		"more messages": func(q *Queue, _ Settings) { publish(q, 2, 4, 16, false) },
	} {
		for _, overflow := range []Overflow{DropHead, RejectPublish} {
			var now atomic.Int64
			now.Store(1000)
			set, s := NoSettings, newSink()
			set.MessageTTL, set.MaxLength, set.Overflow = 10, 3, overflow
			q := New(Options{ID: 1, Durable: true, Log: newScriptLog(), Settings: set, Now: now.Load})
			consume(t, q, s)
			relay(q, nil, 0, 2)
			now.Add(20)
			set.MessageTTL = None
			q.Configure(set)
			fill(q, set)
			q.opts.Log.(*scriptLog).flush(q)
			if got := s.taken(); len(got) > 0 && got[0] < 2 {
				t.Errorf("%s, overflow %v: delivered %v, of which 0 and 1 have expired", name, overflow, got)
			}
			q.Stop()
		}
	}
}

func TestDrainWaitsForWithheldMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := newScriptLog()
		q := New(Options{ID: 1, Durable: true, Log: log})
		defer q.Stop()
		relay(q, nil, 0, 1)
		more := make(chan bool)
		go func() {
			a, _ := q.Query(nil, Query{Kind: QueryPending})
			more <- a.More
		}()
		synctest.Wait()
		if log.flush(q); !<-more {
			t.Error("the queue counts a ready message, but has none pending")
		}
	})
}

func TestGetWaitsForWithheldMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := newScriptLog()
		q := New(Options{ID: 1, Durable: true, Log: log})
		defer q.Stop()
		relay(q, nil, 0, 1)
		found := make(chan bool)
		go func() {
			_, _, ok, _ := q.Get(true)
			found <- ok
		}()
		synctest.Wait()
		if log.flush(q); !<-found {
			t.Error("the queue counts a ready message, but Get finds none")
		}
	})
}

// Consumers have room for all, but only get what the groups admit. The rest fills the queue.
func TestLimitCountsWithheldMessagesOfBlockedGroups(t *testing.T) {
	const limit, burst = 4, 20
	for name, c := range map[string]struct {
		keys, held, delivered, ready int
		inFlight                     int32
		noAck                        bool
	}{
		"one group":           {keys: 1, inFlight: 1, delivered: 1, ready: limit},
		"a held group":        {keys: 1, inFlight: 1, held: 1, delivered: 1, ready: limit},
		"three in flight":     {keys: 2, inFlight: 3, held: 1, delivered: 6, ready: limit},
		"free groups":         {keys: burst, inFlight: 1, delivered: burst},
		"no group":            {inFlight: 1, delivered: burst},
		"no acknowledgements": {keys: 1, inFlight: 1, noAck: true, delivered: burst},
	} {
		t.Run(name, func(t *testing.T) {
			set, s, log := NoSettings, newSink(), newScriptLog()
			set.MaxLength, set.Overflow, set.Groups = limit, RejectPublish, &Grouping{By: "routing-key", MaxInFlight: c.inFlight}
			q := New(Options{ID: 1, Durable: true, Log: log, Settings: set})
			defer q.Stop()
			if err := q.Consume(&Consumer{Receiver: s, NoAck: c.noAck}); err != nil {
				t.Fatal(err)
			}
			for id := range burst {
				r := rec(uint64(id), 16, true)
				if r.RoutingKey = nil; c.keys > 0 {
					r.RoutingKey = []byte{byte('a' + id%c.keys)}
				}
				p := &Publication{SenderRetains: true, Batch: &Batch{Complete: func(*Batch) {}}}
				p.Block.Append(r)
				p.Batch.Add()
				q.Publish(p)
				if settled(q); id < c.held {
					log.flush(q)
				}
			}
			log.flush(q)
			if delivered, ready := len(s.taken()), status(t, q).Ready; delivered != c.delivered || ready != c.ready {
				t.Errorf("%d messages are delivered and %d ready, want %d and %d", delivered, ready, c.delivered, c.ready)
			}
		})
	}
}
