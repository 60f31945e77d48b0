package frontend

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testfront"
)

// hourLease ends only by pass.
var hourLease = wire.Table{{Name: "x-ack-lease", Value: wire.Int64(time.Hour.Milliseconds())}}

// pass makes all deliveries and extensions older, and checks them.
func (d *Deliveries) pass(span time.Duration) {
	d.mu.Lock()
	d.watch.mark(d.nextTag, time.Now())
	for i := range d.watch.marks {
		d.watch.marks[i].at = d.watch.marks[i].at.Add(-span)
	}
	for tag, at := range d.leasing().extended {
		d.leases.extended[tag] = at.Add(-span)
	}
	d.mu.Unlock()
	d.checkAcks()
}

// leaseRig is a consumer with hourLease, and a queue that records the outcomes of each offset.
type leaseRig struct {
	testfront.TakingQueue
	d        *Deliveries
	c        *Consumer
	mu       sync.Mutex // for tests in which a timer settles
	outcomes map[uint64][]queue.Outcome
}

func newLeaseRig(t tester) *leaseRig {
	r, l := newRig(t, &testfront.Recorder{}), &leaseRig{outcomes: make(map[uint64][]queue.Outcome)}
	r.Queue("q", l)
	l.d = r.open(1).Deliveries
	check(l.d.Consume("q", Subscription{Tag: "c", Arguments: hourLease}))
	l.c = l.d.consumers["c"]
	t.Cleanup(l.d.close)
	return l
}

func (l *leaseRig) outcomesOf(offset uint64) []queue.Outcome {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.outcomes[offset]
}

func (l *leaseRig) Settle(s *queue.Settlement) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range s.Ranges {
		for offset := r.First; offset <= r.Last; offset++ {
			l.outcomes[offset] = append(l.outcomes[offset], s.Outcome)
		}
	}
}

func (l *leaseRig) deliver(offset uint64) {
	l.d.mu.Lock()
	defer l.d.mu.Unlock()
	l.d.nextTag++
	l.d.limiter.used++
	l.d.track(delivery{first: l.d.nextTag - 1, n: 1, left: 1, offset: offset, handle: l, consumer: l.c}, time.Hour)
}

func (l *leaseRig) ack(tag uint64, multiple bool) error {
	check(l.d.Settle(tag, multiple, queue.Ack, 0))
	defer l.d.Push()
	return l.d.Apply()
}

// TestLeaseModel checks that the queue hears of each delivery once: of its acknowledgement in time,
// or of its expiry.
func TestLeaseModel(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		const steps = 3 // of a lease
		l, last := newLeaseRig(t), uint64(0)
		left := map[uint64]int{} // steps, for each tag that the client has not settled
		want := map[uint64][]queue.Outcome{}
		t.Repeat(map[string]func(*rapid.T){
			"deliver": func(t *rapid.T) {
				for range rapid.IntRange(1, 4).Draw(t, "n") {
					last++
					l.deliver(last)
					left[last] = steps
				}
			},
			"wait": func(*rapid.T) {
				l.d.pass(time.Hour / steps)
				for tag := range left {
					if left[tag]--; left[tag] == 0 {
						want[tag] = []queue.Outcome{queue.Abandon}
					}
				}
			},
			"extend": func(t *rapid.T) {
				tag := rapid.Uint64Range(0, last+1).Draw(t, "tag")
				if ok := l.d.extend(tag, time.Now()); ok != (left[tag] > 0) {
					t.Fatalf("extended: %v, with %d steps left", ok, left[tag])
				} else if ok {
					left[tag] = steps
				}
			},
			"ack": func(t *rapid.T) {
				tag, multiple := rapid.Uint64Range(1, last+1).Draw(t, "tag"), rapid.Bool().Draw(t, "multiple")
				_, open := left[tag]
				if err := l.ack(tag, multiple); open != (err == nil) {
					t.Fatalf("error %v for a tag that is open: %v", err, open)
				}
				for k, n := range left {
					if open && (k == tag || multiple && k < tag) {
						if delete(left, k); n > 0 {
							want[k] = []queue.Outcome{queue.Ack}
						}
					}
				}
			},
			"": func(t *rapid.T) {
				l.d.mu.Lock()
				defer l.d.mu.Unlock()
				if fmt.Sprint(l.outcomes) != fmt.Sprint(want) {
					t.Fatalf("outcomes %v, want %v", l.outcomes, want)
				}
				if own := int(l.c.unacked) + l.d.leases.lateOf(l.c); own != len(left) || l.d.limiter.used != own {
					t.Fatalf("%d slots of the consumer and %d of the channel, want %d", own, l.d.limiter.used, len(left))
				}
			},
		})
	})
}

func TestLeasesAreBounded(t *testing.T) {
	t.Parallel()
	l := newLeaseRig(t)
	for i := range uint64(2 * maxLateRuns) {
		l.deliver(2 * i)
	}
	l.d.extend(1, time.Now())
	l.d.pass(time.Hour)
	check(l.ack(1, false))
	l.d.mu.Lock()
	defer l.d.mu.Unlock()
	if s := l.d.leases; len(s.late.list)-s.late.off != maxLateRuns || l.d.limiter.used != maxLateRuns || len(s.extended) > 0 {
		t.Errorf("%d runs, %d slots and %d extensions are kept", len(s.late.list)-s.late.off, l.d.limiter.used, len(s.extended))
	}
}

// TestLeaseOfRepeatedDelivery has one message under two tags, as after a lost link to the leader.
func TestLeaseOfRepeatedDelivery(t *testing.T) {
	t.Parallel()
	l := newLeaseRig(t)
	for range 2 {
		l.deliver(7)
		l.d.pass(time.Hour / 2)
	}
	check(l.ack(2, false))
	if got := l.outcomes[7]; len(got) != 1 || got[0] != queue.Ack {
		t.Errorf("outcomes %v, want only the acknowledgement", got)
	}
}

// TestLongLeaseBesideShortOne checks that deliveries go on ageing while marks are dropped.
func TestLongLeaseBesideShortOne(t *testing.T) {
	t.Parallel()
	const checks = 20_000
	var w ackWatch
	for i := range int64(checks) {
		w.mark(uint64(i+1), time.Unix(i, 0))
	}
	for tag := range uint64(checks) {
		if age, exact := w.age(tag, time.Unix(checks, 0)).Seconds(), float64(checks-tag); age < 0.9*exact {
			t.Fatalf("age %v of a delivery that is %v old", age, exact)
		}
	}
}

func TestLeaseOnTheWire(t *testing.T) {
	t.Parallel()
	extension := func(tag string) []byte {
		return testfront.PublishWith(1, "amq.lease", tag, "", true, wire.Properties{})
	}
	again := func(c *testfront.Client) {
		if m := testfront.Expect[*wire.BasicDeliver](c, 1); !m.Redelivered {
			c.T.Fatalf("got %+v, want a redelivery", m)
		}
		c.Content(1)
	}
	refused := func(frames []byte) func(*testfront.Client, *Deliveries) {
		return func(c *testfront.Client, _ *Deliveries) {
			c.Raw(frames)
			c.ExpectClose(1, "PRECONDITION_FAILED - exchange 'amq.lease' expects an empty message with a delivery tag in decimal as its routing key",
				wire.KeyBasicPublish)
		}
	}
	for name, run := range map[string]func(*testfront.Client, *Deliveries){
		"body": refused(testfront.Publish(1, "amq.lease", "1", "x")),
		"key":  refused(extension("one")),
		"confirms during an alarm": func(c *testfront.Client, d *Deliveries) {
			c.Send(1, &wire.ConfirmSelect{NoWait: true})
			d.c.srv.Blocked("low on memory")
			defer d.c.srv.Unblocked()
			for range 3 {
				d.pass(40 * time.Minute)
				c.Raw(extension("1"))
				testfront.Expect[*wire.BasicAck](c, 1)
			}
			d.pass(time.Hour)
			again(c) // after its rest
			c.Raw(extension("1"))
			testfront.Expect[*wire.BasicReturn](c, 1)
			c.Content(1)
			testfront.Expect[*wire.BasicAck](c, 1)
			c.Send(1, &wire.BasicNack{DeliveryTag: 1, Multiple: true})
			c.Raw(extension("2"))
			testfront.Expect[*wire.BasicAck](c, 1)
		},
		"blocked reader": func(c *testfront.Client, d *Deliveries) {
			d.c.srv.Blocked("low on memory")
			defer d.c.srv.Unblocked()
			c.Raw(testfront.Publish(1, "", "nowhere", ""))
			testfront.Expect[*wire.ConnectionBlocked](c, 0)
			d.pass(time.Hour)
			again(c)
		},
		"transaction": func(c *testfront.Client, d *Deliveries) {
			ackAndRollBack := func() {
				c.Send(1, &wire.BasicAck{DeliveryTag: 1})
				c.Send(1, &wire.TxRollback{})
				testfront.Expect[*wire.TxRollbackOk](c, 1)
			}
			c.Send(1, &wire.TxSelect{})
			testfront.Expect[*wire.TxSelectOk](c, 1)
			for i := range 4 {
				d.pass(40 * time.Minute)
				c.Raw(extension("1"))
				if c.Sync(1); i == 2 {
					ackAndRollBack()
				}
			}
			d.pass(time.Hour)
			again(c)
			ackAndRollBack()
			c.Send(1, &wire.BasicAck{DeliveryTag: 1})
			c.Send(1, &wire.BasicAck{DeliveryTag: 2})
			c.Send(1, &wire.TxCommit{})
			testfront.Expect[*wire.TxCommitOk](c, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, Options{ConsumerTimeout: time.Millisecond})
			c := s.OpenChannel()
			c.Send(1, &wire.QueueDeclare{Exclusive: true, Arguments: hourLease})
			q := testfront.Expect[*wire.QueueDeclareOk](c, 1).Queue
			c.Raw(testfront.Publish(1, "", q, "job"))
			c.Send(1, &wire.BasicConsume{Queue: q, NoWait: true})
			testfront.Expect[*wire.BasicDeliver](c, 1)
			c.Content(1)
			c.Sync(1)
			run(c, s.openConns()[0].channelsOf()[0].Deliveries)
		})
	}
}

func TestLeaseExtensionNeedsNoPermission(t *testing.T) {
	t.Parallel()
	r := newRig(t, &testfront.Recorder{})
	r.open(1)
	if r.feed(testfront.Publish(1, "amq.lease", "1", "")); r.Checks != 0 {
		t.Errorf("%d checks of the write permission", r.Checks)
	}
}
