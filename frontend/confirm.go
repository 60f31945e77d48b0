package frontend

import (
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/frontend/transport"
)

// confirms orders a publisher's confirms. Batches complete in any order and on any goroutine. They
// are confirmed in publish order, so that one confirm can cover several.
type confirms struct {
	out   *transport.Outbox
	to    Confirmer
	stats *stats

	mu      sync.Mutex
	batches []awaited // batches[off:] are not confirmed yet
	off     int
	stopped bool
	// confirmed is the last publish sequence number that was answered.
	confirmed uint64
}

// awaited is a batch that is not answered yet.
type awaited struct {
	*queue.Batch
	singly bool // see Confirmer.Confirm
}

// add registers a batch before any of its blocks is pushed. singly is set for unroutable messages
// and those around a returned one: RabbitMQ confirms them one by one, and some clients count the
// confirms.
func (f *confirms) add(b *queue.Batch, singly bool) {
	f.mu.Lock()
	if !f.stopped {
		f.batches = append(f.batches, awaited{b, singly})
	}
	f.mu.Unlock()
}

// complete is queue.Batch.Complete.
func (f *confirms) complete(b *queue.Batch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	b.Completed = true
	if f.stopped || f.batches[f.off].Batch != b {
		return
	}
	f.out.Lock()
	for f.off < len(f.batches) && f.batches[f.off].Completed {
		f.answer()
	}
	f.out.UnlockAndWrite()
	switch {
	case f.off == len(f.batches):
		f.batches, f.off = f.batches[:0], 0
	case f.off > len(f.batches)/2:
		n := copy(f.batches, f.batches[f.off:])
		clear(f.batches[n:])
		f.batches, f.off = f.batches[:n], 0
	}
}

// answer confirms the first batch, which is complete, together with the complete batches behind it.
// mu is held and the outbox is locked.
func (f *confirms) answer() {
	first, last, singly := f.batches[f.off].First, uint64(0), f.batches[f.off].singly
	var refused []uint64
	for more := true; more; more = !singly && f.off < len(f.batches) && f.batches[f.off].Completed && !f.batches[f.off].singly {
		b := &f.batches[f.off]
		refused = append(refused, b.Refused()...)
		last = b.Last
		*b = awaited{}
		f.off++
	}
	f.confirmed = last
	if len(refused) > 0 {
		slices.Sort(refused)
		refused = slices.Compact(refused)
		f.stats.refused.Add(uint64(len(refused)))
	}
	f.stats.confirmed.Add(last - first + 1 - uint64(len(refused)))
	f.to.Confirm(first, last, refused, singly)
}

// stop drops all outstanding and future confirms.
func (f *confirms) stop() {
	f.mu.Lock()
	f.stopped = true
	f.batches, f.off = nil, 0
	f.mu.Unlock()
}
