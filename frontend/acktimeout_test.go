package frontend

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestAckWatchModel compares the watch with the exact times of deliveries: it never finds the
// oldest one older than it is, and at most one check younger.
func TestAckWatchModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const check = 10
		start := time.Unix(0, 0)
		var w ackWatch
		var u unacked
		sent := map[uint64]int{} // when
		next := uint64(1)
		h := &testfront.TakingQueue{}
		for now := range 300 {
			at := start.Add(time.Duration(now))
			if n := rapid.SampledFrom([]int{0, 0, 1, 5}).Draw(t, "deliveries"); n > 0 {
				u.add(delivery{first: next, n: uint32(n), left: uint32(n), offset: next, handle: h})
				for range n {
					sent[next] = now
					next++
				}
			}
			if rapid.IntRange(0, 2).Draw(t, "ack") == 0 && next > 1 {
				lo := rapid.Uint64Range(1, next-1).Draw(t, "lo")
				u.settle(lo, rapid.Uint64Range(lo, min(next-1, lo+20)).Draw(t, "hi"), func(_ *delivery, lo, hi uint64) {
					for tag := lo; tag <= hi; tag++ {
						delete(sent, tag)
					}
				})
				u.compact()
			}
			if now%check != 0 {
				continue
			}
			want, first := uint64(0), true
			for tag := range sent {
				if first || tag < want {
					want, first = tag, false
				}
			}
			oldest, ok := uint64(0), false
			u.oldest(func(_ *delivery, tag uint64) bool {
				oldest, ok = tag, true
				return false
			})
			if ok == first || oldest != want {
				t.Fatalf("oldest %d, %v; want %d, %v", oldest, ok, want, !first)
			}
			if !ok {
				w = ackWatch{}
				continue
			}
			w.forget(oldest)
			for tag, when := range sent {
				if age, exact := int(w.age(tag, at)), now-when; age > exact || age < exact-check {
					t.Fatalf("age %d of a delivery that is %d old", age, exact)
				}
			}
			w.mark(next, at)
		}
	})
}

// TestConsumerTimeout leaves a delivery unacknowledged, of a consumer and of basic.get, while
// others are acknowledged.
func TestConsumerTimeout(t *testing.T) {
	t.Parallel()
	timeout := testwait.Size(200*time.Millisecond, 3*time.Second) // one acknowledgement must be in time
	s := startServer(t, Options{ConsumerTimeout: timeout})
	for _, get := range []bool{false, true} {
		t.Run(fmt.Sprintf("get %v", get), func(t *testing.T) {
			c := s.OpenChannel()
			c.T = t
			c.Channel(2)
			c.Send(2, &wire.QueueDeclare{Exclusive: true})
			q := testfront.Expect[*wire.QueueDeclareOk](c, 2).Queue
			c.Raw(append(testfront.Publish(2, "", q, "1"), testfront.Publish(2, "", q, "2")...))
			c.Sync(2) // what another channel gets in the same read chunk may come before
			begin := time.Now()
			if get {
				for range 2 {
					c.Send(1, &wire.BasicGet{Queue: q})
					testfront.Expect[*wire.BasicGetOk](c, 1)
					c.Content(1)
				}
			} else {
				c.Send(1, &wire.BasicConsume{Queue: q})
				testfront.Expect[*wire.BasicConsumeOk](c, 1)
				for range 2 {
					testfront.Expect[*wire.BasicDeliver](c, 1)
					c.Content(1)
				}
			}
			c.Send(1, &wire.BasicAck{DeliveryTag: 2})
			c.ExpectClose(1, fmt.Sprintf("PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value used: %d ms. "+
				"This timeout value can be configured, see consumers doc guide to learn more", timeout.Milliseconds()), 0)
			if took := time.Since(begin); took < timeout {
				t.Errorf("closed after %v", took)
			}
			c.Send(1, &wire.ChannelCloseOk{})
			c.Send(2, &wire.BasicGet{Queue: q, NoAck: true})
			if m := testfront.Expect[*wire.BasicGetOk](c, 2); !m.Redelivered || m.MessageCount != 0 {
				t.Errorf("got %+v", m)
			}
		})
	}
}

// TestAckMarksAreBounded checks that notes do not pile up, and that what is forgotten makes nothing
// older.
func TestAckMarksAreBounded(t *testing.T) {
	var w ackWatch
	start := time.Unix(0, 0)
	const notes = 100 * maxAckMarks
	for i := range uint64(notes) {
		w.mark(i+1, start.Add(time.Duration(i)))
	}
	if len(w.marks) > maxAckMarks {
		t.Errorf("%d notes", len(w.marks))
	}
	for tag := range uint64(notes) {
		if age := w.age(tag, start.Add(notes)); age > time.Duration(notes-tag) {
			t.Fatalf("delivery %d is %d old, not %d", tag, notes-tag, age)
		}
	}
}

// TestConsumerTimeoutSources has the timeout come from the argument of basic.consume, that of the
// queue, and a policy that is set while the delivery waits. Consumers with more patience do not
// mind.
func TestConsumerTimeoutSources(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	timeout := func(ms int) wire.Table { return wire.Table{{Name: "x-consumer-timeout", Value: wire.Int64(int64(ms))}} }
	for _, c := range []struct {
		name           string
		node           time.Duration
		queue, consume wire.Table
		policy         string // set when the delivery is there
		get            bool
		want           int // ms, 0: none
	}{
		{name: "consumer", consume: timeout(120), want: 120},
		{name: "consumer before node", node: time.Millisecond, consume: timeout(120), want: 120},
		{name: "consumer before queue", queue: timeout(1), consume: timeout(120), want: 120},
		{name: "consumer without limit", node: 100 * time.Millisecond, queue: timeout(1), consume: timeout(0)},
		{name: "queue", queue: timeout(130), want: 130},
		{name: "queue without a limit on the node", node: -1, queue: timeout(130), want: 130},
		{name: "queue before node", node: time.Millisecond, queue: timeout(130), want: 130},
		{name: "queue and basic.get", queue: timeout(130), get: true, want: 130},
		{name: "policy below queue", queue: timeout(5000), policy: `{"consumer-timeout":140}`, want: 140},
		{name: "queue below policy", queue: timeout(150), policy: `{"consumer-timeout":100000}`, want: 150},
		{name: "policy raises that of the node", node: testwait.Size(time.Second, 4*time.Second), policy: `{"consumer-timeout":3600000}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, Options{ConsumerTimeout: c.node})
			cl := s.OpenChannel()
			q := "patience " + c.name
			cl.Send(1, &wire.QueueDeclare{Queue: q, Exclusive: true, Arguments: c.queue})
			testfront.Expect[*wire.QueueDeclareOk](cl, 1)
			cl.Raw(testfront.Publish(1, "", q, "1"))
			if c.get {
				cl.Send(1, &wire.BasicGet{Queue: q})
				testfront.Expect[*wire.BasicGetOk](cl, 1)
			} else {
				cl.Send(1, &wire.BasicConsume{Queue: q, Arguments: c.consume})
				testfront.Expect[*wire.BasicConsumeOk](cl, 1)
				testfront.Expect[*wire.BasicDeliver](cl, 1)
			}
			cl.Content(1)
			if c.policy != "" {
				_, err := node.Admin().PutPolicy(t.Context(), meta.Policy{VHost: "/", Name: q, Pattern: "^" + q + "$", ApplyTo: "queues",
					Definition: []byte(c.policy)})
				check(err)
				defer func() { check(node.Admin().DeletePolicy(context.Background(), "/", q, false)) }()
			}
			if c.want == 0 { // another consumer tells when the node's time is over
				cl.Channel(2)
				cl.Send(2, &wire.QueueDeclare{Exclusive: true})
				clock := testfront.Expect[*wire.QueueDeclareOk](cl, 2).Queue
				cl.Raw(testfront.Publish(2, "", clock, "2"))
				cl.Send(2, &wire.BasicConsume{Queue: clock, Arguments: timeout(int(2 * c.node / time.Millisecond))})
				testfront.Expect[*wire.BasicConsumeOk](cl, 2)
				testfront.Expect[*wire.BasicDeliver](cl, 2)
				cl.Content(2)
				testfront.Expect[*wire.ChannelClose](cl, 2)
				cl.Send(2, &wire.ChannelCloseOk{})
				cl.Sync(1)
				return
			}
			cl.ExpectClose(1, fmt.Sprintf("PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value used: %d ms. "+
				"This timeout value can be configured, see consumers doc guide to learn more", c.want), 0)
		})
	}
}

// TestConsumerTimeoutShortens has a patient consumer watched, and then an impatient one on the same
// channel.
func TestConsumerTimeoutShortens(t *testing.T) {
	r := newRig(t, &testfront.Recorder{})
	d := r.open(1).Deliveries
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, every := range []time.Duration{maxAckCheck, maxAckCheck / 2, maxAckCheck} {
		d.nextTag++
		d.track(delivery{first: d.nextTag - 1, n: 1, left: 1, handle: &testfront.TakingQueue{}}, every)
		if want := []time.Duration{maxAckCheck, maxAckCheck / 2, maxAckCheck / 2}[i]; d.watch.every != want {
			t.Errorf("looks every %v, want %v", d.watch.every, want)
		}
	}
	d.stopWatch()
}

// TestConsumerTimeoutIsOver acknowledges in time: the watch ends by itself, and nothing happens to
// the channel.
func TestConsumerTimeoutIsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, &testfront.Recorder{})
		r.c.opts.ConsumerTimeout = 20 * time.Millisecond
		ch := r.open(1)
		owner := &failureNote{Owner: ch.owner}
		ch.owner = owner
		d := ch.Deliveries
		watching := func() bool {
			d.mu.Lock()
			defer d.mu.Unlock()
			return d.watch.timer != nil
		}
		for range 2 {
			d.mu.Lock()
			d.nextTag++
			d.track(delivery{first: d.nextTag - 1, n: 1, left: 1, handle: &testfront.TakingQueue{}}, minAckCheck)
			d.mu.Unlock()
			if !watching() {
				t.Fatal("not watched")
			}
			check(d.Settle(0, true, queue.Ack, 0))
			check(d.Apply())
			testwait.Until(t, "over", func() bool { return !watching() })
		}
		if e := owner.err.Load(); e != nil {
			t.Errorf("channel failed: %v", e)
		}
		d.mu.Lock()
		d.nextTag++
		d.track(delivery{first: d.nextTag - 1, n: 1, left: 1, handle: &testfront.TakingQueue{}}, minAckCheck)
		d.mu.Unlock()
		d.close()
		if watching() {
			t.Error("watched though closed")
		}
	})
}

// failureNote records the failure of a channel.
type failureNote struct {
	Owner
	err atomic.Value
}

func (f *failureNote) Fail(err error) { f.err.Store(err) }
