package republish

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/tasks"
)

// readHistory returns the messages of a history queue without removing them. It consumes and
// returns them, which works on any node. The consumer is exclusive, so readers take turns.
func readHistory(ctx context.Context, h queue.Handle) (history []queue.Piece, err error) {
	r := &historyReader{want: unknown, changed: make(chan struct{}, 1)}
	r.Exclusive, r.Receiver = true, r
	for err = h.Consume(&r.Consumer); errors.Is(err, queue.ErrExclusiveUse); err = h.Consume(&r.Consumer) {
		if !tasks.Sleep(ctx, readerPause) {
			return nil, err
		}
	}
	if err != nil {
		return nil, err
	}
	defer r.release(h)
	look := time.NewTicker(statusPause)
	defer look.Stop()
	for {
		// With no other consumer, ready plus unacknowledged is the whole history. Publishers may
		// push old messages out meanwhile.
		s, err := h.Status()
		if err != nil {
			return nil, err
		}
		for looked := false; !looked; {
			history, done, err := r.take(s.Ready + s.Unacked)
			if done {
				return history, err
			}
			select {
			case <-r.changed:
			case <-look.C:
				looked = true
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}
}

const (
	// readerPause is the retry interval while another reader holds the history.
	readerPause = 2 * time.Millisecond
	// statusPause is how often a reader checks whether the history has shrunk.
	statusPause = 50 * time.Millisecond
	// unknown is historyReader.want until the length of the history is known.
	unknown = 1 << 30
)

// historyReader is the consumer that readHistory attaches.
type historyReader struct {
	queue.Consumer
	changed chan struct{} // capacity 1; signals a change of the fields below

	mu      sync.Mutex
	want    int
	granted int
	got     int
	pieces  []queue.Piece
	ended   bool
}

// Reserve implements queue.Receiver.
func (r *historyReader) Reserve(_ *queue.Consumer, n int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n = max(0, min(n, r.want-r.granted))
	r.granted += n
	return n
}

// Unreserve implements queue.Receiver.
func (r *historyReader) Unreserve(_ *queue.Consumer, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.granted -= n
}

// Deliver implements queue.Receiver.
func (r *historyReader) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range pieces {
		r.pieces = append(r.pieces, p)
		r.got += p.Count
	}
	r.signal()
}

// Flush implements queue.Receiver. Deliver buffers nothing.
func (r *historyReader) Flush(*queue.Consumer, bool) {}

// Cancelled implements queue.Receiver.
func (r *historyReader) Cancelled(*queue.Consumer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	r.signal()
}

func (r *historyReader) signal() { tasks.Signal(r.changed) }

// take returns the deliveries once there are want messages, or an error if the consumer was
// cancelled.
func (r *historyReader) take(want int) (pieces []queue.Piece, done bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.want = min(r.want, want) // later messages reach the new binding by routing
	switch {
	case r.ended:
		return nil, true, queue.ErrUnavailable
	case r.got >= r.want:
		// messages returned by another reader may arrive out of order
		pieces = slices.Clone(r.pieces)
		slices.SortFunc(pieces, func(a, b queue.Piece) int { return cmp.Compare(a.First, b.First) })
		return pieces, true, nil
	}
	return nil, false, nil
}

// release cancels the consumer and returns its messages to the history.
func (r *historyReader) release(h queue.Handle) {
	r.mu.Lock()
	r.want = 0
	r.mu.Unlock()
	h.Cancel(&r.Consumer) // no delivery follows
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.pieces) == 0 || r.ended {
		return
	}
	s := &queue.Settlement{Handle: h, Consumer: &r.Consumer, Outcome: queue.Return}
	for _, p := range r.pieces {
		s.Ranges = append(s.Ranges, queue.Range{First: p.First, Last: p.First + uint64(p.Count) - 1})
	}
	h.Settle(s)
}
