package frontend

import (
	"errors"
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// storePause is how long a consumer's offset waits for further acknowledgements.
	storePause = 100 * time.Millisecond
	// storeAttempts bounds the attempts to store an offset while the stream is unavailable.
	storeAttempts = 10
)

// offsetTracker stores in a stream how far one consumer has come: to the end of the unbroken run of
// deliveries that it has acknowledged, or rejected without requeue. A store that is lost only makes
// the next consumer of that name see messages again.
type offsetTracker struct {
	to   stream.Caller
	name string

	storing  tasks.Mutex // orders the stores, and guards stored and failures; taken before mu
	stored   uint64      // the offset at which a new consumer would start
	failures int

	mu       sync.Mutex
	open     []queue.Range // delivered and not settled, ascending
	next     uint64        // after the last delivery
	requeued uint64        // the lowest offset that the consumer wants again; the run ends there
	timer    *time.Timer   // nil if no store is planned
}

// start returns where the consumer starts. It stores that place at once, or a consumer that fails
// before its first acknowledgement would skip to the end again.
func (t *offsetTracker) start(from queue.Position) (uint64, error) {
	a, err := t.to.Call(stream.Request{Op: stream.OpResolve, Name: t.name, From: from})
	if err != nil {
		return 0, err
	}
	t.stored, t.next, t.requeued = a.Offset, a.Offset, math.MaxUint64
	return a.Offset, t.store(true)
}

func (t *offsetTracker) delivered(pieces []queue.Piece) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range pieces {
		t.next = stream.End(&pieces[i])
		t.open = append(t.open, queue.Range{First: pieces[i].First, Last: t.next - 1})
	}
}

// settle follows a settlement. One of a transaction is done when the offset is committed.
func (t *offsetTracker) settle(s *queue.Settlement) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := t.reached()
	for _, r := range s.Ranges {
		if t.remove(r); s.Outcome != queue.Ack && s.Outcome != queue.Drop {
			t.requeued = min(t.requeued, r.First)
		}
	}
	if s.Done != nil {
		go func() {
			if err := t.store(true); err != nil && !errors.Is(err, queue.ErrGone) && s.Failed != nil {
				s.Failed(err)
			}
			s.Done()
		}()
	} else if t.reached() != before {
		t.storeSoon()
	}
}

// remove takes r, all of which is open, out of open. mu is held.
func (t *offsetTracker) remove(r queue.Range) {
	find := func(offset uint64) int {
		return sort.Search(len(t.open)-1, func(i int) bool { return t.open[i].Last >= offset })
	}
	i, j := find(r.First), find(r.Last)
	rest := make([]queue.Range, 0, 2)
	if first := t.open[i].First; first < r.First {
		rest = append(rest, queue.Range{First: first, Last: r.First - 1})
	}
	if last := t.open[j].Last; last > r.Last {
		rest = append(rest, queue.Range{First: r.Last + 1, Last: last})
	}
	if i == 0 && len(rest) == 0 {
		t.open = t.open[j+1:]
	} else {
		t.open = slices.Replace(t.open, i, j+1, rest...)
	}
}

// reached returns the offset after the run. mu is held.
func (t *offsetTracker) reached() uint64 {
	if len(t.open) > 0 {
		return min(t.open[0].First, t.requeued)
	}
	return min(t.next, t.requeued)
}

// storeSoon is called with mu held.
func (t *offsetTracker) storeSoon() {
	if t.timer == nil {
		t.timer = time.AfterFunc(storePause, t.flush)
	}
}

// flush passes the offset to the stream's leader, if it has changed.
func (t *offsetTracker) flush() { _ = t.store(false) } // store tries again where that may help

// store is flush, but with durable it always stores, and waits for the commit.
func (t *offsetTracker) store(durable bool) error {
	t.storing.Lock()
	defer t.storing.Unlock()
	t.mu.Lock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
	next := t.reached()
	t.mu.Unlock()
	if next == t.stored && !durable {
		return nil
	}
	// For 0 the subtraction gives stream.BeforeFirst.
	_, err := t.to.Call(stream.Request{Op: stream.OpStoreOffset, Name: t.name, Offset: next - 1, Lazy: !durable})
	if err == nil {
		t.stored, t.failures = next, 0
	} else if t.failures++; t.failures < storeAttempts && errors.Is(err, queue.ErrUnavailable) {
		t.mu.Lock()
		t.storeSoon()
		t.mu.Unlock()
	}
	return err
}
