package handle

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/queue"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
)

// attempts holds queue.Piece.Attempts for the unsettled deliveries where it is not 0.
type attempts struct {
	used atomic.Bool // of is not empty; spares first deliveries the lock
	mu   sync.Mutex  // no other lock is taken under it
	of   map[uint64]uint32
}

// unknownAttempts marks a delivery that did not pass through the handle.
const unknownAttempts = math.MaxUint32

func (a *attempts) note(n uint32, ranges ...queue.Range) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.of == nil {
		a.of = make(map[uint64]uint32)
	}
	for _, r := range ranges {
		for offset := r.First; offset <= r.Last; offset++ {
			a.of[offset] = n
		}
	}
	a.used.Store(true)
}

func (a *attempts) forget(ranges []queue.Range) {
	if !a.used.Load() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range ranges {
		for offset := r.First; offset <= r.Last && len(a.of) > 0; offset++ {
			delete(a.of, offset)
		}
	}
	if len(a.of) == 0 {
		a.of = nil
		a.used.Store(false)
	}
}

// recount is the form in which a client's requeue can be repeated without counting twice. It is
// zero for other settlements.
type recount struct {
	requeues []*enginev1.Requeue
	// unsent marks loose deliveries whose requeue no leader has seen. The link may still hold them,
	// so they are claimed and settled as usual.
	unsent bool
	// repeated is set once a transition has taken requeues, which then replace the ranges.
	repeated bool
}

// recountOf describes the settlement of ranges by c, which is nil for loose deliveries. mu is held.
func (q *Queue) recountOf(o queue.Outcome, c *consumer, ranges []queue.Range) (out recount) {
	if o != queue.Requeue && o != queue.Release && o != queue.Abandon || q.stream || !q.opts.Recounts() {
		return out
	}
	q.attempts.mu.Lock()
	defer q.attempts.mu.Unlock()
	var last *enginev1.Requeue
	for _, r := range ranges {
		for offset := r.First; offset <= r.Last; offset++ {
			switch n := q.attempts.of[offset]; {
			case n == unknownAttempts:
				return recount{}
			case last != nil && last.Last+1 == offset && last.Attempts == n:
				last.Last++
			default:
				last = &enginev1.Requeue{First: offset, Last: offset, Outcome: uint32(o), Attempts: n, Metered: c != nil && c.client.Metered}
				out.requeues = append(out.requeues, last)
			}
		}
	}
	out.unsent = c == nil && q.usableLeader() == nil
	return out
}

func (r *recount) joins(next recount) bool {
	return !r.repeated && r.unsent == next.unsent && (r.requeues == nil) == (next.requeues == nil) && len(r.requeues) < maxJoined
}

// maxRecounted bounds the requeues in one call.
const maxRecounted = 4096

// recount repeats the unconfirmed requeues, before a consumer can get their messages.
func (t *transition) recount() error {
	for part := range slices.Chunk(t.requeues, maxRecounted) {
		if !t.q.opts.Recounts() { // a node has gone back to an older release
			break
		}
		if _, err := queue.Ask(t.to, nil, queue.Query{Kind: queue.QueryRecount, Request: &enginev1.RecountRequest{Requeues: part}}); err != nil {
			return err
		}
	}
	t.requeues = nil
	return nil
}
