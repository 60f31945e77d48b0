package frontend

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
)

// offsetStore keeps one offset, and is unavailable for a number of calls.
type offsetStore struct {
	next   atomic.Uint64
	outage atomic.Int32
}

func (s *offsetStore) Call(r stream.Request) (stream.Response, error) {
	if s.outage.Add(-1) >= 0 {
		return stream.Response{}, queue.ErrUnavailable
	}
	if r.Op == stream.OpStoreOffset {
		s.next.Store(r.Offset + 1)
	}
	return stream.Response{}, nil
}

// TestTrackedOffset acknowledges filtered deliveries in random order, while stores fail at times.
func TestTrackedOffset(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		rnd, store := rand.New(rand.NewPCG(1, 1)), new(offsetStore)
		tracker := &offsetTracker{to: store}
		next, err := tracker.start(queue.Position{})
		if err != nil {
			t.Fatal(err)
		}
		var open []uint64
		for range 2000 {
			for len(open) < 20 {
				p := queue.Piece{First: next, Count: 1 + rnd.IntN(4)}
				for range p.Count {
					open, next = append(open, next), next+1
				}
				tracker.delivered([]queue.Piece{p})
				next += rnd.Uint64N(2)
			}
			i := rnd.IntN(len(open))
			j := i
			for j < min(i+8, len(open)-1) && open[j+1] == open[j]+1 && rnd.IntN(4) > 0 {
				j++
			}
			store.outage.Store(rnd.Int32N(3))
			tracker.settle(&queue.Settlement{Ranges: []queue.Range{{First: open[i], Last: open[j]}}})
			open = slices.Delete(open, i, j+1)
			time.Sleep(4 * storePause) // takes no real time
			if got := store.next.Load(); got != open[0] {
				t.Fatalf("a new consumer would start at %d, want the first of %v", got, open)
			}
		}
	})
}
