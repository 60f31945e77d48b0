package queue

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// crashed returns the log as the next start finds it: the engines of before do not reach it any
// more.
func (l *scriptLog) crashed() *scriptLog {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.off = true
	next := newScriptLog()
	next.blocks, next.gone, next.states, next.mark, next.fail = l.blocks, l.gone, l.states, l.mark, l.fail
	l.blocks, l.gone, l.states = map[block.Desc][]byte{}, map[uint64][]uint64{}, map[block.Desc][]byte{}
	return next
}

// What lies above the mark waits for as long as the log refuses a higher one, and the operator
// reads why.
func TestDeliveriesWaitForMark(t *testing.T) {
	const count = implicitMark + 1000
	l := newScriptLog()
	l.fail = refuseKind(block.OpMark, 0)
	var out bytes.Buffer
	q := New(Options{ID: 1, Durable: true, Log: l, Logger: slog.New(slog.NewTextHandler(&out, nil))})
	s := newSink()
	consume(t, q, s)
	for id := uint64(0); id < count; id += 100 {
		publish(q, id, min(id+100, count), 16, true)
	}
	l.flush(q)
	equal(t, "delivered below the mark", s.taken(), span(0, implicitMark))
	if st := status(t, q); st.Ready != count-implicitMark {
		t.Errorf("%+v, want %d ready", st, count-implicitMark)
	}
	l.heal()
	testwait.Until(t, "the rest is delivered", func() bool {
		l.flush(q)
		return len(s.taken()) == count
	})
	q.Stop()
	if n := strings.Count(out.String(), "deliveries wait"); n != 1 {
		t.Errorf("%d lines about it, want 1:\n%s", n, out.String())
	}
}

// After a crash what a consumer has seen says so, and nothing else does, although the log has
// refused every mark.
func TestRedeliveredAfterRefusedMarks(t *testing.T) {
	const count = implicitMark + 1000
	l := newScriptLog()
	l.fail = refuseKind(block.OpMark, 0)
	q := New(Options{ID: 1, Durable: true, Log: l})
	consume(t, q, newSink())
	publish(q, 0, count, 16, true)
	l.flush(q)
	l = l.crashed()
	l.heal()
	q = New(Options{ID: 1, Durable: true, Log: l, Recovered: l.recovered(false)})
	s := newSink()
	consume(t, q, s)
	l.flush(q)
	equal(t, "delivered after the crash", s.taken(), span(0, count))
	if n := slices.Index(s.again, false); n != implicitMark || slices.Contains(s.again[n:], true) {
		t.Errorf("the first %d messages are redelivered, want %d", n, implicitMark)
	}
}

// An acknowledgement from before a restart, however that came about, removes no message that has
// come since.
func TestOldAcknowledgementRemovesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		count      uint64
		persistent bool
		refuse     bool // the log stores no mark
		stop       bool // gracefully; else the node crashes
	}{
		"transient messages":          {count: 10},
		"no mark was stored":          {count: 10, persistent: true},
		"marks were stored":           {count: 20_000, persistent: true},
		"marks were refused":          {count: 20_000, persistent: true, refuse: true},
		"transient beyond the mark":   {count: 20_000},
		"transient, marks refused":    {count: 20_000, refuse: true},
		"stopped":                     {count: 10, persistent: true, stop: true},
		"stopped, marks were refused": {count: 20_000, persistent: true, refuse: true, stop: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newScriptLog()
			if c.refuse {
				l.fail = refuseKind(block.OpMark, 0)
			}
			var r *block.Recovered
			seen := uint64(0) // consumers have had offsets below, never one from there on
			for run := range 3 {
				q := New(Options{ID: 1, Durable: true, Log: l, Recovered: r})
				publish(q, 0, 1, 16, c.persistent)
				if seen > 0 {
					q.Settle(&Settlement{Ranges: []Range{{0, seen - 1}}})
				}
				if st := status(t, q); st.Ready != 1 {
					t.Fatalf("%+v in run %d after an old acknowledgement, want the new message", st, run)
				}
				s := newSink()
				k := consume(t, q, s)
				for id := uint64(1); id < c.count; id += 500 {
					publish(q, id, min(id+500, c.count), 16, c.persistent)
				}
				l.flush(q)
				if n := len(s.offsets); n > 0 {
					if s.offsets[0] < seen {
						t.Fatalf("offset %d in run %d, consumers have had those below %d", s.offsets[0], run, seen)
					}
					seen = s.offsets[n-1] + 1
					ack(q, k, s.offsets[0], seen-1)
				} else if run == 0 || !c.refuse {
					t.Fatalf("nothing was delivered in run %d", run)
				}
				committing(l, q, func() {
					if _, err := q.Purge(); err != nil {
						t.Error(err)
					}
				})
				l.flush(q) // there may have been nothing left to purge, which waits for no acknowledgement
				if c.stop {
					q.Stop()
					l.claim(1 << 30)
					l.finish()
				}
				l = l.crashed()
				r = l.recovered(c.stop)
			}
		})
	}
}

// Other nodes may still hold deliveries of a queue whose data is lost, or is being restored by a rejoin.
func TestNoOffsetIsReusedWithoutTheMark(t *testing.T) {
	frozen := NoSettings
	frozen.Frozen = true
	used := map[uint64]bool{0: true}
	for _, o := range []Options{{}, {}, {Replicated: true, Settings: frozen}, {Replicated: true, Settings: frozen}} {
		o.ID, o.Durable, o.Log, o.Recovered = 1, true, newScriptLog(), new(block.Recovered)
		q := New(o)
		var first uint64
		q.call(func() { first = q.backlog.subqueues[0].next })
		if _, taken, err := q.Claim([]Range{{7, 7}}); err != nil || len(taken) != 1 {
			t.Errorf("the commit of an old offset would succeed without effect: %v, %v", taken, err)
		}
		if q.Stop(); used[first] {
			t.Errorf("two engines begin at the offset %d", first)
		}
		used[first] = true
	}
}

// The next leader would deliver again what a consumer without acknowledgements gets during a handover.
func TestQuiesceHoldsBackUnacknowledgedDeliveries(t *testing.T) {
	q, s := New(Options{ID: 1, Log: newScriptLog()}), newSink()
	defer q.Stop()
	if err := q.Consume(&Consumer{NoAck: true, Receiver: s}); err != nil {
		t.Fatal(err)
	}
	resume := Quiesce(q)
	publish(q, 0, 3, 16, false)
	settled(q)
	equal(t, "delivered during the handover", s.taken(), nil)
	resume()
	testwait.Until(t, "the deliveries after a failed handover", func() bool { return len(s.taken()) == 3 })
}

func TestQuiesceHoldsBackLaterRequests(t *testing.T) {
	for _, stepsDown := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			q, s := New(Options{ID: 1, Log: newScriptLog()}), newSink()
			defer q.Stop()
			publish(q, 0, 3, 16, false)
			resume := Quiesce(q)
			defer resume()
			answer := make(chan error, 1)
			go func() {
				_, _, _, err := q.Get(true)
				answer <- err
			}()
			synctest.Wait()
			if err := q.Consume(&Consumer{NoAck: true, Receiver: s}); err != nil {
				t.Fatal(err)
			}
			if synctest.Wait(); len(answer) > 0 || len(s.taken()) > 0 {
				t.Fatalf("%d gets and %d deliveries during the handover, want none", len(answer), len(s.taken()))
			}
			var want error
			if stepsDown {
				q.StepDown()
				want = ErrUnavailable // the handle asks the next leader
			}
			resume()
			if err := <-answer; !errors.Is(err, want) {
				t.Errorf("the get ends with %v, want %v", err, want)
			}
		})
	}
}

func TestFeedNeverLowersTheMark(t *testing.T) {
	const count = 3 * implicitMark
	l := newScriptLog()
	q := New(Options{ID: 1, Durable: true, Log: l})
	consume(t, q, newSink())
	publish(q, 0, count, 16, true)
	l.flush(q)
	before := l.recovered(false).Mark
	if before < count {
		t.Fatalf("the mark is %d after %d deliveries", before, count)
	}
	l = l.crashed()
	q = New(Options{ID: 1, Durable: true, Log: l, Recovered: l.recovered(false)})
	for _, order := range []func(){ // as in Feed.Finish
		func() { q.mark.order(implicitMark + 1) },
		func() { q.mark.reserve(transientReach + implicitMark + 2) },
	} {
		q.call(order)
		l.flush(q)
		if after := l.recovered(false).Mark; after < before {
			t.Errorf("the stored mark has fallen from %d to %d", before, after)
		}
	}
}
