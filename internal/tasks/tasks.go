package tasks

import (
	"context"
	"iter"
	"sync"
	"time"
)

// Tasks are the goroutines of a node.
type Tasks struct {
	// ctx ends when the node has closed; it bounds everything that runs in the background.
	ctx    context.Context
	cancel context.CancelFunc
	// staying ends when the node begins to close, for tasks that Close need not wait for.
	staying context.Context
	leave   context.CancelFunc

	running sync.WaitGroup
	// mu guards closing, so that no task starts once Close waits for them.
	mu      sync.Mutex
	closing bool
}

// New returns an empty Tasks.
func New() *Tasks {
	t := new(Tasks)
	t.staying, t.leave = context.WithCancel(context.Background())
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// Context ends when the node has closed.
func (t *Tasks) Context() context.Context { return t.ctx }

// Staying ends when the node begins to close.
func (t *Tasks) Staying() context.Context { return t.staying }

// Leaving is closed when the node begins to close.
func (t *Tasks) Leaving() <-chan struct{} { return t.staying.Done() }

// Spawn runs task in a goroutine that Close waits for. It returns false, and runs nothing, when the
// node is closing.
func (t *Tasks) Spawn(task func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closing {
		return false
	}
	t.running.Go(task)
	return true
}

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool { return SleepUnless(ctx.Done(), d) }

// SleepUnless waits for d. It returns false if stop is closed first.
func SleepUnless(stop <-chan struct{}, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-stop:
		return false
	}
}

// Cancel ends both contexts. It does not wait.
func (t *Tasks) Cancel() {
	t.leave()
	t.cancel()
}

// Refuse rejects new tasks and cancels Staying. It returns false if it was called before.
func (t *Tasks) Refuse() (first bool) {
	t.mu.Lock()
	first = !t.closing
	t.closing = true
	t.mu.Unlock()
	t.leave()
	return first
}

// Close waits for the running tasks; Refuse must have been called. If ctx ends first, it calls cut,
// which must unblock them. graceful is false if Cancel was called before they finished.
func (t *Tasks) Close(ctx context.Context, cut func()) (graceful bool) {
	stop := context.AfterFunc(ctx, cut)
	t.running.Wait()
	stop()
	graceful = t.ctx.Err() == nil
	t.cancel()
	return graceful
}

// Ticks yields 0 at once, and then the next number at each interval, until stop is closed.
func Ticks(stop <-chan struct{}, interval time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for i := 0; yield(i); i++ {
			select {
			case <-tick.C:
			case <-stop:
				return
			}
		}
	}
}
