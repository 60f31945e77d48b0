package queue

import (
	"sync/atomic"

	"github.com/brokerd/brokerd/internal/mpsc"
)

// inbox holds the runner's pending work. Any goroutine may push, and only the runner drains.
type inbox struct {
	items mpsc.Queue[item, *item]
	// requeued is set after the push of a settlement that requeues, and cleared before a drain. So
	// it is set if such a settlement waits and its sender has gone on.
	requeued atomic.Bool
}

func (in *inbox) push(it *item) { in.items.Push(it) }
func (in *inbox) empty() bool   { return in.items.Empty() }

// drain returns everything pushed so far, oldest first.
func (in *inbox) drain() *item {
	if in.requeued.Load() {
		in.requeued.Store(false)
	}
	return in.items.Drain()
}

// hasRequeue reports whether another round follows, which probably requeues messages.
func (in *inbox) hasRequeue() bool { return in.requeued.Load() && !in.empty() }

// item is one thing for the runner to do; exactly one of its fields is set (waits belongs to fn).
type item struct {
	next   *item
	pub    *Publication
	settle *Settlement
	wake   *Consumer
	seg    *segment // the log has completed its op
	loaded *loadJob
	fn     func()
	waits  bool // fn is parked while the queue is paused
}

// Link implements mpsc.Linked.
func (it *item) Link() **item { return &it.next }
