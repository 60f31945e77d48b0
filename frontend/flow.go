package frontend

import (
	"sync"
	"sync/atomic"
)

// flow bounds a connection's bytes in flight: published, but not yet accepted by their queues.
type flow struct {
	limit  int
	behind atomic.Bool // the latest queue reported that its consumers lag; see queue.Flow

	mu       sync.Mutex
	inFlight int
	room     chan struct{} // closed when there is room again; nil while the publisher does not wait
}

func (f *flow) add(n int) {
	f.mu.Lock()
	f.inFlight += n
	f.mu.Unlock()
}

// Done implements queue.Flow.
func (f *flow) Done(n int) {
	f.mu.Lock()
	f.inFlight -= n
	if f.room != nil && f.inFlight <= f.limit/2 {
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
	return f.inFlight > f.limit
}

// wait blocks, if more than the limit is in flight, until half of it is or interrupt is closed.
func (f *flow) wait(interrupt <-chan struct{}) {
	f.mu.Lock()
	if f.inFlight <= f.limit {
		f.mu.Unlock()
		return
	}
	if f.room == nil {
		f.room = make(chan struct{})
	}
	room := f.room
	f.mu.Unlock()
	select {
	case <-room:
	case <-interrupt:
	}
}
