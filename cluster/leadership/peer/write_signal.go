package peer

import (
	"sync/atomic"

	"github.com/brokerd/brokerd/internal/tasks"
)

// writeSignal wakes the writer of a link. A goroutine that is about to queue a small amount of work
// can hold the signal and then write by itself, which is cheaper than a wake-up.
//
// No request is lost, because request checks held again after setting due. Either the signal is no
// longer held and request wakes the writer, or a later release sees due.
type writeSignal struct {
	wake chan struct{} // capacity 1
	held atomic.Int32
	due  atomic.Bool // a write was requested while it was held
}

func newWriteSignal() writeSignal { return writeSignal{wake: make(chan struct{}, 1)} }

func (w *writeSignal) request() {
	if w.held.Load() > 0 {
		w.due.Store(true)
		if w.held.Load() > 0 {
			return
		}
	}
	tasks.Signal(w.wake)
}

func (w *writeSignal) hold() { w.held.Add(1) }

// release undoes hold. If a write was requested it calls write, and wakes the writer if that
// returns false.
func (w *writeSignal) release(write func() bool) {
	w.held.Add(-1)
	if w.due.Swap(false) && !write() {
		tasks.Signal(w.wake)
	}
}

// smallFrame is the largest frame, in bytes, for which a link's reader writes the response itself.
const smallFrame = 8 << 10
