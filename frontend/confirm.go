package frontend

import (
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/scratch"
)

// confirms orders a publisher's confirms. Batches complete in any order and on any goroutine. They
// are confirmed in publish order, so that one confirm can cover several.
type confirms struct {
	out      *transport.Outbox
	to       Confirmer
	stats    *stats
	partners *partners // may be nil
	outages  Outages   // nil unless to is an Overtaker

	mu      sync.Mutex
	batches []awaited // batches[off:] are not confirmed yet
	off     int
	stopped bool
	polling bool // a call of poll is due
	// confirmed counts the messages that were answered.
	confirmed uint64
	// runs covers the messages after confirmed, in order. The last run stays when it is used up, so
	// that a publisher with one exchange allocates nothing.
	runs []exchangeRun
}

// exchangeRun is n consecutive messages that were published to one exchange.
type exchangeRun struct {
	into *routing.Traffic
	n    uint64
}

// awaited is a batch that is not answered yet.
type awaited struct {
	*queue.Batch
	singly bool // see Confirmer.Confirm
}

var spareAwaited = scratch.Slices[awaited]{Kept: 16, Reused: 1 << 16}

// add registers a batch before any of its blocks is pushed. singly is set for unroutable messages
// and those around a returned one: RabbitMQ confirms them one by one, and some clients count the
// confirms.
func (f *confirms) add(b *queue.Batch, singly bool, runs ...exchangeRun) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stopped {
		return
	}
	f.batches = append(spareAwaited.Ready(f.batches), awaited{b, singly})
	for _, r := range runs {
		if i := len(f.runs) - 1; i >= 0 && (f.runs[i].into == r.into || f.runs[i].n == 0) {
			f.runs[i] = exchangeRun{r.into, f.runs[i].n + r.n}
		} else {
			f.runs = append(f.runs, r)
		}
	}
}

// attribute counts the messages [first, last] as confirmed for their exchanges, except those in
// refused, which is sorted. mu is held.
func (f *confirms) attribute(first, last uint64, refused []uint64) {
	for first <= last && len(f.runs) > 0 && f.runs[0].n > 0 {
		r := &f.runs[0]
		n := min(r.n, last-first+1)
		first += n
		nacks, _ := slices.BinarySearch(refused, first)
		refused = refused[nacks:]
		r.into.Confirmed.Add(n - uint64(nacks))
		f.partners.countExchange(r.into, msgstat.Confirmed, n-uint64(nacks))
		if r.n -= n; r.n == 0 && len(f.runs) > 1 {
			f.runs = f.runs[1:]
		}
	}
}

// complete is queue.Batch.Complete.
func (f *confirms) complete(b *queue.Batch) {
	if f.queueAnswers(b) {
		f.out.Flush(true)
	}
}

// queueAnswers confirms the batches that b has held up. It reports whether the caller must flush the
// outbox, which is so if it has the time and the publisher waits for nothing else.
func (f *confirms) queueAnswers(b *queue.Batch) (flush bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	b.Completed = true
	if f.stopped {
		return false
	}
	if f.batches[f.off].Batch != b {
		f.overtake(b)
		return false
	}
	f.out.Lock()
	for f.off < len(f.batches) && f.batches[f.off].Completed {
		f.answer()
	}
	if flush = b.Inline() && f.off == len(f.batches); flush {
		f.out.UnlockForFlush()
	} else {
		f.out.UnlockAndWrite()
	}
	switch {
	case f.off == len(f.batches):
		f.batches, f.off = spareAwaited.Empty(f.batches), 0
	case f.off > len(f.batches)/2:
		n := copy(f.batches, f.batches[f.off:])
		clear(f.batches[n:])
		f.batches, f.off = f.batches[:n], 0
	}
	return flush
}

// answer confirms the first batch, which is complete, together with the complete batches behind it.
// mu is held and the outbox is locked.
func (f *confirms) answer() {
	first, last, singly := f.batches[f.off].First, uint64(0), f.batches[f.off].singly
	var refused []uint64
	for more := true; more; more = !singly && f.off < len(f.batches) && f.batches[f.off].joins(last) {
		b := &f.batches[f.off]
		refused = append(refused, b.Refused()...)
		last = b.Last
		*b = awaited{}
		f.off++
	}
	f.to.Confirm(first, last, f.count(first, last, refused), singly)
}

// joins reports whether one confirm can cover b and the messages up to last.
func (b awaited) joins(last uint64) bool { return b.Completed && !b.singly && b.First == last+1 }

// count records the answer to the messages [first, last], and returns refused in order. mu is held.
func (f *confirms) count(first, last uint64, refused []uint64) []uint64 {
	f.confirmed += last - first + 1
	if len(refused) > 0 {
		slices.Sort(refused)
		refused = slices.Compact(refused)
		f.stats.confirms.add(msgstat.Refused, uint64(len(refused)))
	}
	f.stats.confirms.add(msgstat.Confirmed, last-first+1-uint64(len(refused)))
	f.attribute(first, last, refused)
	return refused
}

// stop drops all outstanding and future confirms.
func (f *confirms) stop() {
	f.mu.Lock()
	f.stopped = true
	f.batches, f.off = nil, 0
	f.mu.Unlock()
}
