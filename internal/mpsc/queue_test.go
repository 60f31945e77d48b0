package mpsc

import (
	"sync"
	"testing"
)

type item struct {
	next        *item
	producer, n int
}

func (i *item) Link() **item { return &i.next }

func TestOrder(t *testing.T) {
	var q Queue[item, *item]
	if !q.Empty() || q.Drain() != nil {
		t.Error("the zero queue is not empty")
	}
	for round := range 3 {
		for n := range 5 {
			if only := q.Push(&item{n: n}); only != (n == 0) {
				t.Errorf("round %d: item %d is the only one: %t", round, n, only)
			}
		}
		n := 0
		for i := q.Drain(); i != nil; i = i.next {
			if i.n != n {
				t.Errorf("round %d: got item %d, want %d", round, i.n, n)
			}
			n++
		}
		if n != 5 || !q.Empty() {
			t.Errorf("round %d: %d items, empty afterwards: %t", round, n, q.Empty())
		}
	}
}

// Nothing is lost or doubled while producers push, and the items of each keep their order. Run with
// -race.
func TestProducers(t *testing.T) {
	const producers, each = 8, 2000
	var q Queue[item, *item]
	var running sync.WaitGroup
	for p := range producers {
		running.Go(func() {
			for n := range each {
				q.Push(&item{producer: p, n: n})
			}
		})
	}
	done := make(chan struct{})
	go func() { running.Wait(); close(done) }()
	var next [producers]int
	for ended := false; ; {
		for i := q.Drain(); i != nil; i = i.next {
			if i.n != next[i.producer] {
				t.Fatalf("producer %d: got item %d, want %d", i.producer, i.n, next[i.producer])
			}
			next[i.producer]++
		}
		if ended {
			break
		}
		select {
		case <-done:
			ended = true // one more look
		default:
		}
	}
	for p, n := range next {
		if n != each {
			t.Errorf("producer %d: %d items, want %d", p, n, each)
		}
	}
}
