package queue

import (
	"errors"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestDemand(t *testing.T) {
	t.Parallel()
	q := newQueue(newScriptLog(), tiny())
	closed, d := q.WatchDemand(), q.WatchDemand()
	defer d.Close()
	closed.Close()
	expect := func(when string, want bool) {
		t.Helper()
		settled(q)
		if got := d.wanted.Load(); got != want || closed.wanted.Load() {
			t.Fatalf("%s: demand is %v, want %v; the closed watcher has %v", when, got, want, closed.wanted.Load())
		}
	}
	expect("no consumer", false)
	link := &Consumer{Receiver: newSink(), Priority: -1}
	testmust.Succeed(t, q.Consume(link))
	expect("only a link consumes", false)
	q.Cancel(link)

	c := &Consumer{Receiver: newSink(), Prefetch: 1}
	testmust.Succeed(t, q.Consume(c))
	testmust.Succeed(t, d.Await(t.Context(), true))
	publish(q, 0, 2, 10, false)
	expect("a message waits", false)
	ack(q, c, 0, 0)
	expect("the consumer is busy", false)
	ack(q, c, 1, 1)
	expect("the consumer is idle", true)
	q.Cancel(c)
	expect("the consumer has left", false)

	q.Stop()
	if err := d.Await(t.Context(), true); !errors.Is(err, ErrGone) {
		t.Errorf("after the end: %v, want ErrGone", err)
	}
}
