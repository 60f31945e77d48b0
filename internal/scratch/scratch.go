// Package scratch passes working memory from idle owners to busy ones.
//
// A channel that keeps its buffers for the next message never allocates, but thousands of idle
// channels then hold as much as they ever needed. An owner that returns its large buffers to a [Pool]
// allocates just as little, and the garbage collector frees those that nobody takes.
package scratch

import "sync"

// Pool is a sync.Pool for values that are not pointers, such as slices. It does not allocate in a
// steady state. The zero value is empty, and safe for concurrent use.
type Pool[T any] struct {
	full, empty sync.Pool // of *T
}

// Put adds v. The caller must keep no reference to its memory.
func (p *Pool[T]) Put(v T) {
	box, ok := p.empty.Get().(*T)
	if !ok {
		box = new(T)
	}
	*box = v
	p.full.Put(box)
}

// Get removes any value, or returns the zero value.
func (p *Pool[T]) Get() (v T) {
	if box, ok := p.full.Get().(*T); ok {
		v, *box = *box, v
		p.empty.Put(box)
	}
	return v
}

// Slices is a Pool for lists that their owners fill and empty again and again.
type Slices[E any] struct {
	// An empty list stays with its owner up to the capacity Kept, and is reused by others up to Reused.
	Kept, Reused int

	pool Pool[[]E]
}

// Empty is list[:0] for an owner that may now be idle.
func (s *Slices[E]) Empty(list []E) []E {
	if cap(list) <= s.Kept {
		return list[:0]
	}
	if cap(list) <= s.Reused {
		s.pool.Put(list[:0])
	}
	return []E{} // unlike nil, it tells Ready that the owner has needed a large one
}

// Ready returns the list to append to.
func (s *Slices[E]) Ready(list []E) []E {
	if cap(list) == 0 && list != nil {
		return s.pool.Get()
	}
	return list
}
