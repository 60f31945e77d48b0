package queue

import "testing"

func TestActiveConsumerByPriority(t *testing.T) {
	t.Parallel()
	l := newEpochLog()
	q := leading(l, func(o *Options) { o.SingleActive = true })
	defer q.Drop()
	q.Begin()
	join := func(tag string, priority int32) *Consumer {
		c := &Consumer{Tag: tag, Priority: priority, Receiver: newSink()}
		if err := q.Consume(c); err != nil {
			t.Fatal(err)
		}
		return c
	}
	next := uint64(1)
	expect := func(when string, active *Consumer, got ...uint64) {
		t.Helper()
		publish(q, next, next+1, 16, true)
		next++
		l.flush(q)
		if _, tag := q.Holders(); tag != active.Tag || active.Activity() != SingleActive {
			t.Fatalf("%s: %q is active, want %q", when, tag, active.Tag)
		}
		equal(t, when, active.Receiver.(*sink).taken(), got)
	}
	settle := func(c *Consumer) {
		offsets := c.Receiver.(*sink).offsets
		ack(q, c, offsets[0], offsets[len(offsets)-1])
	}
	low := join("low", -1)
	expect("alone", low, 1)
	visitor := join("visitor", 9)
	expect("outranked with a delivery", low, 1)
	q.Cancel(visitor)
	expect("after the higher one has left", low, 1, 2, 3)
	middle, _, high := join("middle", 2), join("later", 2), join("high", 5)
	settle(low)
	expect("after the lower one has settled", high, 4)
	if low.Activity() != Waiting {
		t.Errorf("the replaced consumer has activity %d", low.Activity())
	}
	settle(high)
	q.Cancel(high)
	expect("successor", middle, 5)
	settle(middle)
	expect("outranked while idle", join("top", 7), 6)
}

func TestClassicActiveConsumerIgnoresPriority(t *testing.T) {
	t.Parallel()
	q := New(Options{ID: 1, Log: newScriptLog(), SingleActive: true})
	defer q.Drop()
	first := consume(t, q, newSink())
	if err := q.Consume(&Consumer{Priority: 5, Receiver: newSink()}); err != nil || first.Activity() != SingleActive {
		t.Errorf("the first consumer has activity %d, error %v", first.Activity(), err)
	}
}

func TestClassicSuccessorByPriority(t *testing.T) {
	t.Parallel()
	q := New(Options{ID: 1, Log: newScriptLog(), SingleActive: true})
	defer q.Drop()
	var list []*Consumer
	for _, priority := range []int32{0, 1, 2, 2} {
		c := &Consumer{Priority: priority, Receiver: newSink()}
		if err := q.Consume(c); err != nil {
			t.Fatal(err)
		}
		list = append(list, c)
	}
	for _, i := range []int{0, 2, 3, 1} {
		if got := list[i].Activity(); got != SingleActive {
			t.Fatalf("consumer %d is %v, want it active", i, got)
		}
		q.Cancel(list[i])
	}
}
