// Package mpsc is a lock-free queue for many producers and one consumer, which removes all items at
// once. Message queues and the store use it as their inbox. It never blocks, and it does not
// allocate, because each item contains its own link.
package mpsc

import "sync/atomic"

// Linked is a pointer to an item. Link returns the address of the item's next pointer, which
// belongs to the queue from Push until the consumer has moved past the item.
type Linked[T any] interface {
	*T
	Link() **T
}

// Queue is a stack that the consumer turns round, so that it gets the items in the order in which
// their pushes took effect. Items of one goroutine keep their order. The zero Queue is empty.
//
// Why it is safe: a push publishes its item with a compare-and-swap on head, which orders the
// writes to the item before the swap that takes it. The consumer removes everything in one swap and
// never a single item, so an item that comes back to the head between a producer's load and its
// swap (ABA) is still the right successor.
type Queue[T any, P Linked[T]] struct{ head atomic.Pointer[T] }

// Push adds an item and reports whether it is the only one. It may be called by any goroutine.
func (q *Queue[T, P]) Push(item P) (only bool) {
	for link := item.Link(); ; {
		old := q.head.Load()
		*link = old
		if q.head.CompareAndSwap(old, item) {
			return old == nil
		}
	}
}

// Empty reports whether there is nothing to drain. It may be called by any goroutine.
func (q *Queue[T, P]) Empty() bool { return q.head.Load() == nil }

// Newest returns the item that was pushed last, nil if there is none. It stays in the queue, and
// may be gone when Newest returns.
func (q *Queue[T, P]) Newest() P { return q.head.Load() }

// Drain removes everything and returns it, oldest first, nil for nothing. One goroutine at a time
// may call it.
func (q *Queue[T, P]) Drain() P {
	if q.Empty() {
		return nil // a look does not take the cache line from the producers
	}
	var first *T
	for item := q.head.Swap(nil); item != nil; {
		link := P(item).Link()
		next := *link
		*link = first
		first, item = item, next
	}
	return first
}
