package republish

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
)

// readHistory returns the messages of a history, which stay there. They are taken and given back, so that this works on whichever
// node the history is; the consumer is exclusive, so that readers keep each other out.
func readHistory(ctx context.Context, h queue.Handle) (history []queue.Piece, err error) {
	r := &historyReader{want: unknown, changed: make(chan struct{}, 1)}
	r.Exclusive, r.Receiver = true, r
	for err = h.Consume(&r.Consumer); errors.Is(err, queue.ErrExclusiveUse); err = h.Consume(&r.Consumer) {
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(readerPause):
		}
	}
	if err != nil {
		return nil, err
	}
	defer r.release(h)
	look := time.NewTicker(statusPause)
	defer look.Stop()
	for {
		// No other consumer takes any, so that those that wait and those that are out are all there is. Publishers may push some out.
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
	// readerPause is how long a reader of a history waits for another one before it tries again.
	readerPause = 2 * time.Millisecond
	// statusPause is how often a reader looks whether there is less to come than there was.
	statusPause = 50 * time.Millisecond
	// unknown is the number of messages that a reader wants before it knows; nothing has so many.
	unknown = 1 << 30
)

// historyReader takes the messages of a history.
type historyReader struct {
	queue.Consumer
	changed chan struct{} // has room for one; something has changed below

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

// Flush implements queue.Receiver: Deliver leaves nothing behind.
func (r *historyReader) Flush(*queue.Consumer, bool) {}

// Cancelled implements queue.Receiver.
func (r *historyReader) Cancelled(*queue.Consumer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	r.signal()
}

func (r *historyReader) signal() {
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// take returns what came, if it is all of want messages, or an error if no more will come.
func (r *historyReader) take(want int) (pieces []queue.Piece, done bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.want = min(r.want, want) // what comes in meanwhile is routed as well
	switch {
	case r.ended:
		return nil, true, queue.ErrUnavailable
	case r.got >= r.want:
		pieces = slices.Clone(r.pieces) // those that another reader gave back may have come late
		slices.SortFunc(pieces, func(a, b queue.Piece) int { return cmp.Compare(a.First, b.First) })
		return pieces, true, nil
	}
	return nil, false, nil
}

// release returns everything to the history.
func (r *historyReader) release(h queue.Handle) {
	r.mu.Lock()
	r.want = 0
	r.mu.Unlock()
	h.Cancel(&r.Consumer) // nothing comes any more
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
