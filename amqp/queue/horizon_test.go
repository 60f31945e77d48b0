package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
)

// led is a replicated queue with two priorities and a delivery limit of 0, in fake time.
type led struct {
	t     *testing.T
	q     *Queue
	log   *epochLog
	last  uint64
	sinks []*sink
}

func ledOptions(o *Options) {
	o.TwoPriorities, o.Settings, o.Now = true, NoSettings, func() int64 { return time.Now().UnixMilli() }
	o.Settings.DeliveryLimit = 0
}

func withLed(t *testing.T, test func(*led)) {
	synctest.Test(t, func(t *testing.T) {
		d := &led{t: t, log: newEpochLog()}
		d.q = leading(d.log, ledOptions)
		d.q.Begin()
		defer func() { d.q.StepDown() }()
		test(d)
	})
}

func (d *led) add(hundreds int, priority uint8) {
	for range hundreds {
		p := &Publication{}
		for range 100 {
			d.last++
			r := rec(d.last, 16, true)
			r.Priority = priority
			p.Block.Append(r)
		}
		d.q.Publish(p)
	}
	d.log.flush(d.q)
}

// take has a new consumer hold n more messages, which it asks for in steps.
func (d *led) take(n, step int) *sink {
	s := new(sink)
	c := &Consumer{Receiver: s, Metered: true}
	if err := d.q.Consume(c); err != nil {
		d.t.Fatal(err)
	}
	for range n / step {
		s.Unreserve(c, step)
		d.q.Wake(c)
		d.log.flush(d.q)
	}
	if d.sinks = append(d.sinks, s); len(s.got) != n {
		d.t.Fatalf("%d messages were delivered, want %d", len(s.got), n)
	}
	return s
}

func (d *led) rest() {
	time.Sleep(time.Second)
	d.log.flush(d.q)
}

func (d *led) fail() {
	d.q, d.log = failover(d.q, d.log, 0, ledOptions)
	d.q.Begin()
}

func TestFailoverFlagsLittleBeyondDeliveries(t *testing.T) {
	for name, use := range map[string]func(*led){
		"ten held":             func(d *led) { d.add(50, 0); d.take(10, 10) },
		"consumer came first":  func(d *led) { d.take(0, 1); d.add(50, 0); d.take(10, 1) },
		"after a burst":        func(d *led) { d.add(50, 0); d.take(1500, 50); d.rest() },
		"resumed after a rest": func(d *led) { d.add(50, 0); d.take(1500, 50); d.rest(); d.take(100, 100) },
		"other priority":       func(d *led) { d.add(20, 0); d.take(2000, 2000); d.add(20, highPriority) },
		"several failovers": func(d *led) {
			d.add(50, 0)
			for _, n := range []int{500, 10, 10} {
				d.take(n, n)
				d.fail()
			}
			d.add(1, highPriority)
			d.take(1, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLed(t, func(d *led) {
				use(d)
				had, excess := map[uint64]bool{}, 0
				for _, s := range d.sinks {
					for _, id := range s.got {
						had[id] = true
					}
				}
				d.fail()
				s := d.take(int(d.last), int(d.last)) // the delivery limit has dropped none
				for i, id := range s.got {
					if had[id] && !s.again[i] {
						d.t.Fatalf("message %d is repeated without the flag", id)
					} else if !had[id] && s.again[i] {
						excess++
					}
				}
				if excess > 128 {
					d.t.Errorf("%d messages are flagged that no client has seen", excess)
				}
			})
		})
	}
}

// A horizon that has moved back stops deliveries before the engine learns of its commit.
func TestRetreatAppliesAtOnce(t *testing.T) {
	withLed(t, func(d *led) {
		d.add(50, 0)
		d.take(1500, 50)
		time.Sleep(time.Second)
		s := newSink()
		consume(d.t, d.q, s)
		if settled(d.q); len(s.got) != minHorizonWindow {
			d.t.Errorf("%d deliveries without a commit, want %d", len(s.got), minHorizonWindow)
		}
	})
}

// On a busy connection, a consumer's room may be gone by the time its first horizon is committed.
func TestRetreatSparesTheFirstMessages(t *testing.T) {
	withLed(t, func(d *led) {
		d.add(50, 0)
		s := &sink{room: 1000}
		c := consume(d.t, d.q, s)
		settled(d.q)
		s.Reserve(c, 1000)
		d.log.flush(d.q)
		if d.rest(); len(s.got) != 0 {
			d.t.Fatalf("%d deliveries without room", len(s.got))
		}
		s.Unreserve(c, 1000)
		d.q.Wake(c)
		if settled(d.q); len(s.got) != minHorizonWindow {
			d.t.Errorf("%d deliveries without another commit, want %d", len(s.got), minHorizonWindow)
		}
	})
}

func TestHorizonsNeedFewCommits(t *testing.T) {
	withLed(t, func(d *led) {
		marks := 0
		d.log.fail = func(op *block.Op) error {
			if op.Kind == block.OpMark && !op.Lazy {
				marks++
			}
			return nil
		}
		d.add(50, 0)
		if d.take(5000, 10); marks == 0 || marks > 12 {
			d.t.Errorf("%d commits for a backlog of 5000", marks)
		}
		d.rest()
		s := newSink()
		consume(d.t, d.q, s)
		publish(d.q, 0, 1000, 16, true)
		settled(d.q)
		d.log.claim(2)
		d.log.finish()
		if settled(d.q); len(s.got) != 1000 {
			d.t.Errorf("a waiting consumer has %d of 1000 messages after their commit", len(s.got))
		}
	})
}

// A large prefetch count is no reason to raise the horizon, and to take it back before the next message.
func TestTrickleNeedsNoCommitForHorizons(t *testing.T) {
	withLed(t, func(d *led) {
		s := newSink()
		consume(d.t, d.q, s)
		marks := 0
		d.log.fail = func(op *block.Op) error {
			if op.Kind == block.OpMark && !op.Lazy {
				marks++
			}
			return nil
		}
		for id := range uint64(100) {
			publish(d.q, id, id+1, 16, true)
			d.log.flush(d.q)
			d.rest()
		}
		if len(s.got) != 100 || marks > 0 {
			d.t.Errorf("%d of 100 messages were delivered, with %d commits for horizons alone", len(s.got), marks)
		}
	})
}

func TestLengthLimitWaitsForHorizon(t *testing.T) {
	withLed(t, func(d *led) {
		set := NoSettings
		set.MaxLength = 5
		d.q.Configure(set)
		s := d.take(0, 1)
		s.Unreserve(nil, 1000)
		d.add(10, 0)
		equal(d.t, "delivered", s.got, span(1, 1001))
	})
}

// The next leader may not know the policy with the dead-letter exchange yet.
func TestWaitingDeadLetterStaysFlagged(t *testing.T) {
	withLed(t, func(d *led) {
		d.q.call(func() { d.q.set.DeadLetters, d.q.opts.Router.DeadLetter = true, func(*DeadLetterBatch) {} })
		d.add(1, 0)
		offset := d.take(1, 1).offsets[0]
		d.q.Settle(&Settlement{Outcome: Drop, Ranges: []Range{{offset, offset}}})
		d.q.Stop()
		d.log.flush(d.q)
		d.fail()
		if s := d.take(2, 2); s.got[0] != 1 || !s.again[0] || s.again[1] {
			d.t.Errorf("got %v, redelivered %v", s.got, s.again)
		}
	})
}
