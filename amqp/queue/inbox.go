package queue

import "github.com/brokerd/brokerd/internal/mpsc"

// inbox holds the runner's pending work. Any goroutine may push, and only the runner drains.
type inbox struct{ items mpsc.Queue[item, *item] }

func (in *inbox) push(it *item) { in.items.Push(it) }
func (in *inbox) empty() bool   { return in.items.Empty() }

// drain returns everything pushed so far, oldest first.
func (in *inbox) drain() *item { return in.items.Drain() }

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
