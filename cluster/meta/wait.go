package meta

import (
	"context"
	"fmt"
	"sync"
)

// indexWaiters wakes goroutines that wait for the state to reach an index. Waiters for the same
// index share a channel. The zero value is ready for use.
type indexWaiters struct {
	mu      sync.Mutex
	byIndex map[uint64]*indexWaiter
}

type indexWaiter struct {
	reached chan struct{} // closed when the index is reached or the fsm fails
	n       int           // number of waiters
}

// add registers a waiter. The caller must then recheck the state, which may just have reached the
// index, and must eventually call remove.
func (w *indexWaiters) add(index uint64) *indexWaiter {
	w.mu.Lock()
	defer w.mu.Unlock()
	one := w.byIndex[index]
	if one == nil {
		if w.byIndex == nil {
			w.byIndex = make(map[uint64]*indexWaiter)
		}
		one = &indexWaiter{reached: make(chan struct{})}
		w.byIndex[index] = one
	}
	one.n++
	return one
}

// remove undoes add, so that indexes that are never reached do not pile up.
func (w *indexWaiters) remove(index uint64, one *indexWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if one.n--; one.n == 0 && w.byIndex[index] == one {
		delete(w.byIndex, index)
	}
}

// wake is called after the state of index was stored.
func (w *indexWaiters) wake(index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, one := range w.byIndex {
		if i <= index {
			close(one.reached)
			delete(w.byIndex, i)
		}
	}
}

func (w *indexWaiters) wakeAll() { w.wake(^uint64(0)) }

// Await waits until this node has applied the committed entry at index. Errors: ErrTimeout,
// ErrIncompatible, ErrShutdown.
func (g *Group) Await(ctx context.Context, index uint64) error { return g.await(ctx, index, 0) }

// await is like Await. If term is not 0, it does not need the leader's next message; see
// commitNotifier.
func (g *Group) await(ctx context.Context, index, term uint64) error {
	for g.State().Index() < index {
		if err := g.awaitOnce(ctx, index, term); err != nil {
			return err
		}
	}
	return nil
}

func (g *Group) awaitOnce(ctx context.Context, index, term uint64) error {
	one := g.fsm.waiters.add(index)
	defer g.fsm.waiters.remove(index, one)
	if err := g.fsm.failure(); err != nil {
		return err
	}
	if g.State().Index() >= index {
		return nil
	}
	g.commits.notify(index, term)
	select {
	case <-one.reached:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: it is committed, but not yet applied on this node: %w", ErrTimeout, context.Cause(ctx))
	case <-g.stop:
		return ErrShutdown
	}
}
