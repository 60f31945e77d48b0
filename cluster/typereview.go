package cluster

import (
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// typeReview tracks the queues whose type may differ from what their policies ask for, so that the
// others need not be scanned. It is safe for concurrent use.
type typeReview struct {
	// changed signals that take has new work.
	changed chan struct{}

	mu     sync.Mutex // guards the rest
	all    bool       // review every queue that this node leads
	queues []uint64   // IDs of the queues newly led since the last take, unless all is set
	// failed maps queue IDs to the time of their failed conversion.
	failed map[uint64]time.Time
}

const (
	// typeRetry is the delay before a failed conversion is retried.
	typeRetry = time.Minute
	// maxReviewed bounds typeReview.queues; beyond it all queues are reviewed.
	maxReviewed = 10_000
)

func newTypeReview() *typeReview {
	return &typeReview{changed: make(chan struct{}, 1), failed: make(map[uint64]time.Time)}
}

// policiesChanged notes all queues.
func (r *typeReview) policiesChanged() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all, r.queues = true, nil
	r.signal()
}

// led notes a queue that this node leads from now on.
func (r *typeReview) led(id uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.all:
	case len(r.queues) == maxReviewed:
		r.all, r.queues = true, nil
	default:
		r.queues = append(r.queues, id)
	}
	r.signal()
}

// signal wakes the reader of changed. mu is held.
func (r *typeReview) signal() { tasks.Signal(r.changed) }

// fail notes that a queue could not be converted.
func (r *typeReview) fail(id uint64, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed[id] = now
}

// waits reports whether a queue could not be converted, and is not to be tried again yet.
func (r *typeReview) waits(id uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, failed := r.failed[id]
	return failed
}

// retry returns when the next queue is to be tried again; ok is false if there is none.
func (r *typeReview) retry() (at time.Time, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, failed := range r.failed {
		if again := failed.Add(typeRetry); !ok || again.Before(at) {
			at, ok = again, true
		}
	}
	return at, ok
}

// take returns and clears the queues to review, including retries that are due. The list may have
// duplicates.
func (r *typeReview) take(now time.Time) (all bool, queues []uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	all, queues = r.all, r.queues
	r.all, r.queues = false, nil
	for id, failed := range r.failed {
		if now.Sub(failed) >= typeRetry {
			delete(r.failed, id)
			queues = append(queues, id)
		}
	}
	return all, queues
}
