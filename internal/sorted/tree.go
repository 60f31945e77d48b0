// Package sorted has an immutable sorted map. It is a copy-on-write B-tree, which takes a fraction
// of the memory of a radix tree.
package sorted

import (
	"iter"
	"strings"
	"unsafe"

	"github.com/tidwall/btree"
)

// Tree is an immutable sorted map. The zero value is empty, and equal trees have the same content.
type Tree[T any] struct{ m hidden }

// Len returns the number of keys.
func (t Tree[T]) Len() int { return t.m.len() }

// Get returns the value of k.
func (t Tree[T]) Get(k []byte) (T, bool) { return typed[T](t.m.get(borrow(k))) }

// Last returns the value of the greatest key.
func (t Tree[T]) Last() (T, bool) { return typed[T](t.m.last()) }

// From yields the keys from first on with their values, in order.
func From[T any](t Tree[T], first []byte) iter.Seq2[string, T] {
	return func(yield func(string, T) bool) {
		t.m.ascend(borrow(first), func(k string, v any) bool { return yield(k, v.(T)) })
	}
}

// Under yields the values of the keys with a prefix, in key order.
func Under[T any](t Tree[T], prefix []byte) iter.Seq[T] {
	return func(yield func(T) bool) {
		first := borrow(prefix)
		t.m.ascend(first, func(k string, v any) bool { return strings.HasPrefix(k, first) && yield(v.(T)) })
	}
}

// Txn derives a Tree from another one, which stays as it is. The zero value starts empty. Its own
// Tree changes in place, so share that only after the last change.
type Txn[T any] struct {
	Tree[T]
	own bool // Tree is a copy
}

// Txn starts a change of t.
func (t Tree[T]) Txn() *Txn[T] { return &Txn[T]{Tree: t} }

// Insert sets the value of k.
func (t *Txn[T]) Insert(k []byte, v T) (old T, replaced bool) {
	return typed[T](t.m.set(&t.own, string(k), v))
}

// Delete removes k.
func (t *Txn[T]) Delete(k []byte) (old T, found bool) { return typed[T](t.m.delete(&t.own, borrow(k))) }

func typed[T any](v any, ok bool) (T, bool) {
	t, _ := v.(T)
	return t, ok
}

// borrow returns k as a string that must not outlive the call that it is passed to.
func borrow(k []byte) string { return unsafe.String(unsafe.SliceData(k), len(k)) }

// hidden holds a *items, or nil. Go compiles all methods of a generic type again in each package
// that can reach it through fields or inlined functions. For the metadata's trees, that would be as
// much code as the whole broker. An interface with methods would make the keys escape to the heap.
type hidden struct{ items any }

type items = btree.Map[string, any]

// degree keeps the nodes small, because a change copies those on its path.
const degree = 8

var empty = btree.NewMap[string, any](degree)

func read(h hidden) *items {
	if m, ok := h.items.(*items); ok {
		return m
	}
	return empty
}

func write(h *hidden, own *bool) *items {
	if !*own {
		original := *read(*h) // Copy writes to its receiver
		h.items, *own = original.Copy(), true
	}
	return read(*h)
}

//go:noinline
func (h hidden) len() int { return read(h).Len() }

//go:noinline
func (h hidden) get(k string) (any, bool) { return read(h).Get(k) }

//go:noinline
func (h hidden) last() (any, bool) {
	_, v, ok := read(h).Max()
	return v, ok
}

//go:noinline
func (h hidden) ascend(first string, yield func(string, any) bool) { read(h).Ascend(first, yield) }

//go:noinline
func (h *hidden) set(own *bool, k string, v any) (any, bool) { return write(h, own).Set(k, v) }

//go:noinline
func (h *hidden) delete(own *bool, k string) (any, bool) { return write(h, own).Delete(k) }
