package stream

import (
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/queue"
)

// Relay is a receiver that sends messages ahead to the consumer's node, where they may wait. They
// count as lag, and not as delivered, until that node has passed them on.
type Relay interface {
	Transit() *Transit
}

// Transit tracks the messages that a Relay has accepted and not passed on. The relay's window
// bounds it. The zero value is ready for use, and it is safe for concurrent use.
type Transit struct {
	mu        sync.Mutex
	runs      []transitRun // oldest first, from head on
	head      int
	delivered *atomic.Uint64 // the stream's counter
}

// transitRun is the offsets [first, end): one packed record, or one record for each offset.
type transitRun struct{ first, end, records uint64 }

func (r *transitRun) plain() bool { return r.end-r.first == r.records }

func (t *Transit) add(p *queue.Piece, delivered *atomic.Uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.delivered = delivered
	run := transitRun{p.First, End(p), uint64(p.Count)}
	if n := len(t.runs); n > t.head {
		if last := &t.runs[n-1]; last.end == run.first && last.plain() && run.plain() {
			last.end, last.records = run.end, last.records+run.records
			return
		}
	}
	t.runs = append(t.runs, run)
}

// Passed notes that the consumer has received so many more records.
func (t *Transit) Passed(records int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for n := uint64(records); n > 0 && t.head < len(t.runs); t.head++ {
		r := &t.runs[t.head]
		if n < r.records {
			r.first, r.records = r.first+n, r.records-n
			t.delivered.Add(n)
			break
		}
		n -= r.records
		t.delivered.Add(r.end - r.first)
	}
	if t.head > len(t.runs)/2 {
		t.runs, t.head = t.runs[:copy(t.runs, t.runs[t.head:])], 0
	}
}

// next returns the first offset in transit, or position if there is none. t may be nil.
func (t *Transit) next(position uint64) uint64 {
	if t == nil {
		return position
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.head == len(t.runs) {
		return position
	}
	return t.runs[t.head].first
}
