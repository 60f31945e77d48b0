package pubsub

import (
	"strconv"
	"testing"

	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

func TestBurstOfManyPublishersEndsNoSubscriber(t *testing.T) {
	withRig(t, func(r *rig) {
		c := r.a.subscribe(true, "t")
		c.allow(0) // for one round trip
		var want []string
		for i := range maxBacklog/len(large) + 8 {
			want = append(want, strconv.Itoa(i))
			r.a.publish("t", 1, want[i]+large)
		}
		c.allow(-1)
		c.expect(want...)
	})
}

func TestTricklingSubscriberDelaysNoConfirmForLong(t *testing.T) {
	withRig(t, func(r *rig) {
		c := r.a.subscribe(true, "t")
		c.allow(0)
		var last *sent
		for range 40 {
			last = r.a.publish("t", 1, "m"+large)
		}
		for range 2 {
			c.allow(1)
			pass(patience)
		}
		if !last.done() {
			r.Error("the publisher waits for a backlog that will take 80 s")
		}
	})
}

func TestFullNodeEndsTheLargestBacklogs(t *testing.T) {
	withRig(t, func(r *rig) {
		d := &r.a.dispatcher
		d.ceiling = 8 * len(large)
		little := r.a.subscribe(true, "little")
		little.allow(0)
		r.a.publish("little", 1, "m")
		for i := range 30 { // each stays within its own limits
			topic := strconv.Itoa(i)
			r.a.subscribe(i%2 == 0, topic).allow(0)
			r.a.publish(topic, 1, "m"+large)
			if pass(0); r.a.Stats().Bytes > d.ceiling {
				r.Fatalf("stats with %d subscribers: %+v", i+1, r.a.Stats())
			}
		}
		little.allow(-1)
		little.expect("m")
	})
}
