package tasks

import (
	"context"
	"sync"
	"time"
)

// Bounds of the exponential backoff between retries.
const (
	FirstPause = 50 * time.Millisecond
	LastPause  = 5 * time.Second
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

// Pause waits before the next attempt and returns the pause after that; ok is false when the node
// has closed.
func (t *Tasks) Pause(d time.Duration) (next time.Duration, ok bool) { return pause(t.ctx, d) }

// PauseStaying is like Pause, but ok is false as soon as shutdown begins.
func (t *Tasks) PauseStaying(d time.Duration) (next time.Duration, ok bool) {
	return pause(t.staying, d)
}

func pause(ctx context.Context, d time.Duration) (next time.Duration, ok bool) {
	if !Sleep(ctx, d) {
		return 0, false
	}
	return NextPause(d), true
}

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// NextPause returns the pause that follows d.
func NextPause(d time.Duration) time.Duration { return min(2*d, LastPause) }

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
