package queue

import (
	"bytes"
	"runtime/debug"
	"testing"
	"testing/synctest"
)

// inlineSink counts the deliveries that a goroutine was started for.
type inlineSink struct {
	*sink
	hops int
}

func (s *inlineSink) Deliver(c *Consumer, pieces []Piece) {
	if bytes.Contains(debug.Stack(), []byte("(*Queue).run(")) {
		s.hops++
	}
	s.sink.Deliver(c, pieces)
}

func TestSmallPrefetchNeedsNoRunner(t *testing.T) {
	const steps = 10
	for prefetch, want := range map[int]int{1: 0, inlinePrefetch + 1: steps} {
		synctest.Test(t, func(t *testing.T) {
			q := New(Options{ID: 1, Log: newScriptLog()})
			defer q.Stop()
			publish(q, 0, 2*inlineBacklog, 16, false)
			synctest.Wait()
			s := &inlineSink{sink: newSink()}
			c := &Consumer{Receiver: s, Prefetch: prefetch}
			if err := q.Consume(c); err != nil {
				t.Fatal(err)
			}
			for offset := range uint64(steps) {
				var round Round
				q.Settle(&Settlement{Consumer: c, Ranges: []Range{{offset, offset}}, Inline: true, Round: &round})
				round.Run()
				synctest.Wait()
			}
			if got := len(s.taken()); s.hops != want || got != prefetch+steps {
				t.Errorf("prefetch %d: %d deliveries with %d runners, want %d runners", prefetch, got, s.hops, want)
			}
		})
	}
}
