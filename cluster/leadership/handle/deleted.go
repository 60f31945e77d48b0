package handle

import (
	"context"
)

// AfterDrop runs f in its own goroutine once the queue is deleted, unless stop is called first. It
// serves publishers, which unlike consumers are not attached to the queue.
func (q *Queue) AfterDrop(f func()) (stop func() bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.life == nil {
		q.life = new(lifetime)
		q.life.ctx, q.life.end = context.WithCancel(context.Background())
	}
	q.endLife()
	return context.AfterFunc(q.life.ctx, f)
}

// lifetime is a context that ends with the deletion of a queue.
type lifetime struct {
	ctx context.Context
	end context.CancelFunc
}

// endLife starts the functions passed to AfterDrop if the queue is deleted. mu is held.
func (q *Queue) endLife() {
	if q.life != nil && q.phase == phaseDropped {
		q.life.end()
	}
}
