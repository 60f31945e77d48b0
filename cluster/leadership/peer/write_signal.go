package peer

import "sync/atomic"

// writeSignal wakes the writer of a link. A goroutine that is about to give the writer a little work can hold the signal meanwhile, and write
// by itself afterwards, which costs less than waking up another goroutine.
//
// No request is lost: request looks at held again after it has set due. Either the signal is not held any more, and it wakes the writer, or a
// release is still to come, which sees due.
type writeSignal struct {
	wake chan struct{} // holds one when there is something to write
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
	signal(w.wake)
}

func (w *writeSignal) hold() { w.held.Add(1) }

// release ends hold and has write called, which returns false if it leaves something for the writer, if a write was requested.
func (w *writeSignal) release(write func() bool) {
	w.held.Add(-1)
	if w.due.Swap(false) && !write() {
		signal(w.wake)
	}
}

// littleInput is how many bytes of operations or events the reader of a link takes before it writes itself.
const littleInput = 8 << 10
