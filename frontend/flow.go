package frontend

import (
	"sync"
	"sync/atomic"
)

// flow bounds a connection's bytes in flight: published, but not yet accepted by their queues.
type flow struct {
	limit   int
	rations *rations
	behind  atomic.Bool // the latest queue reported that its consumers lag; see queue.Flow

	mu       sync.Mutex
	inFlight int
	actual   int           // inFlight without what queues charge only to slow the publisher down
	counted  int           // the part of actual that the budget knows
	resumeAt int           // inFlight at which room is closed
	room     chan struct{} // closed when there is room again; nil while the publisher does not wait
}

func (f *flow) add(n int) {
	f.mu.Lock()
	f.inFlight += n
	f.count(f.actual + n)
	f.mu.Unlock()
}

// count sets actual. It tells the budget in steps, so that light publishers share no counter.
func (f *flow) count(actual int) {
	f.actual = max(min(actual, f.inFlight), 0)
	if n := f.actual &^ (minRation - 1); n != f.counted {
		f.rations.count(int64(f.counted), int64(n))
		f.rations.disk.count(int64(n - f.counted))
		f.counted = n
	}
}

// idle reports whether next to nothing is in flight.
func (f *flow) idle() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.counted == 0
}

// bound returns the current limit. mu is held.
func (f *flow) bound() int {
	if f.actual <= minRation {
		return f.limit
	}
	if ration := f.rations.forFlight(); f.actual > ration {
		return min(f.limit, ration)
	}
	return f.limit
}

// Done implements queue.Flow.
func (f *flow) Done(n int) {
	f.mu.Lock()
	f.inFlight -= n
	f.count(f.actual)
	if f.room != nil && f.inFlight <= f.resumeAt {
		close(f.room)
		f.room = nil
	}
	f.mu.Unlock()
}

// Behind implements queue.Flow.
func (f *flow) Behind(behind bool) {
	if f.behind.Load() != behind {
		f.behind.Store(behind)
	}
}

func (f *flow) full() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.inFlight > f.bound()
}

// wait blocks, if more than the limit is in flight, until half of it is or interrupt is closed.
func (f *flow) wait(interrupt <-chan struct{}) {
	f.mu.Lock()
	limit := f.bound()
	if f.inFlight <= limit {
		f.mu.Unlock()
		return
	}
	if f.room == nil {
		f.room, f.resumeAt = make(chan struct{}), limit/2
	}
	room := f.room
	f.mu.Unlock()
	select {
	case <-room:
	case <-interrupt:
	}
}
