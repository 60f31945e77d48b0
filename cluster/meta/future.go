package meta

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// futures tracks unresolved Raft futures. At shutdown Raft never resolves those whose entries it
// has just passed to the state machine, so Shutdown waits for them first.
type futures struct {
	mu     sync.Mutex
	closed bool           // add fails from now on
	open   sync.WaitGroup // grows only while not closed
}

func (fs *futures) add() bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.closed {
		return false
	}
	fs.open.Add(1)
	return true
}

func (fs *futures) close() {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.closed = true
}

// awaitFuture calls ask and waits until its future resolves or ctx ends. If ctx has ended
// already it asks nothing, because Shutdown would not wait for that future.
func (g *Group) awaitFuture(ctx context.Context, ask func() raft.Future) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", ErrTimeout, context.Cause(ctx))
	}
	if !g.futures.add() {
		return ErrShutdown
	}
	done := make(chan error, 1)
	go func() {
		defer g.futures.open.Done()
		done <- ask().Error()
	}()
	select {
	case err := <-done:
		return groupError(err)
	case <-g.gone:
		return ErrShutdown
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrTimeout, context.Cause(ctx))
	}
}

// within waits for wg until ctx ends, at most for d.
func within(ctx context.Context, d time.Duration, wg *sync.WaitGroup) {
	done := make(chan struct{})
	go func() {
		wg.Wait()
		close(done)
	}()
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-done:
	case <-t.C:
	case <-ctx.Done():
	}
}
