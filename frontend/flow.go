package frontend

import (
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/diskroom"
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

	// For the room on the disks; see hold_disk.go.
	apart    int64          // bytes on their way that actual lacks
	demand   int64          // counted and apart
	onDisk   int64          // the part of demand that the node's share knows
	large    diskroom.Claim // of a message outside that share, or zero
	largeEnd int64          // demand at which that message has arrived
}

// launch counts a publication as in flight.
func (f *flow) launch(p *queue.Publication) {
	if o, ok := p.Flow.(*sequencerFlow); ok {
		o.left.Store(int64(p.Block.Size()))
		f.countApart(o.Bytes)
	}
	f.add(p.Block.Size())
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
		f.counted = n
		f.countOnDisk()
	}
}

// countOnDisk brings the node's share up to date. mu is held.
func (f *flow) countOnDisk() {
	f.demand = int64(f.counted) + f.apart
	n := max(f.demand-f.large.Bytes, 0)
	if f.large.Outside() && f.demand <= f.largeEnd {
		f.large.End()
		f.large, n = diskroom.Claim{}, f.demand
	}
	f.rations.disk.Count(n - f.onDisk)
	f.onDisk = n
}

// countApart adds n bytes, which may be negative, that need room on the disks but no memory of the flow.
func (f *flow) countApart(n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.apart += n
	f.countOnDisk()
}

// adopt takes over from a claim whose bytes the flow counts by now.
func (f *flow) adopt(c diskroom.Claim) {
	if !c.Outside() {
		c.End()
		return
	}
	share, _ := f.rations.disk.Limits()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.large.End()
	// The flow cannot tell whose bytes have arrived, but small messages alone stay below half the share.
	f.large, f.largeEnd = c, min(share, c.Bytes)/2
	f.countOnDisk()
}

// idle reports whether next to nothing is in flight.
func (f *flow) idle() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.demand == 0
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
