package meta

import (
	"iter"
	"strings"
	"unsafe"

	"github.com/tidwall/btree"
)

// tree is an immutable sorted map. The zero value is empty, and equal trees have the same content.
// It is a copy-on-write B-tree, which takes a fraction of the memory of a radix tree.
type tree[T any] struct{ m *btree.Map[string, T] }

// treeDegree keeps the nodes small, because a change copies those on its path.
const treeDegree = 8

// borrow returns k as a string that must not outlive the call that it is passed to.
func borrow(k []byte) string { return unsafe.String(unsafe.SliceData(k), len(k)) }

func (t tree[T]) Len() int {
	if t.m == nil {
		return 0
	}
	return t.m.Len()
}

func (t tree[T]) Get(k []byte) (v T, ok bool) {
	if t.m == nil {
		return v, false
	}
	return t.m.Get(borrow(k))
}

// Last returns the value of the greatest key.
func (t tree[T]) Last() (v T, ok bool) {
	if t.m != nil {
		_, v, ok = t.m.Max()
	}
	return v, ok
}

func (t tree[T]) items() *btree.Map[string, T] { return t.m }

// walk yields what lies under a prefix of a tree or treeTxn, in key order.
func walk[T any](t interface{ items() *btree.Map[string, T] }, prefix []byte) iter.Seq[T] {
	return func(yield func(T) bool) {
		if m, from := t.items(), borrow(prefix); m != nil {
			m.Ascend(from, func(k string, v T) bool { return strings.HasPrefix(k, from) && yield(v) })
		}
	}
}

// treeTxn derives a tree from another one, which stays as it is.
type treeTxn[T any] struct {
	tree[T]
	own bool // tree is a copy
}

func (t tree[T]) Txn() *treeTxn[T] { return &treeTxn[T]{tree: t} }

func (t *treeTxn[T]) writable() *btree.Map[string, T] {
	if t.m == nil {
		t.m = btree.NewMap[string, T](treeDegree)
	} else if !t.own {
		original := *t.m // Copy writes to its receiver
		t.m = original.Copy()
	}
	t.own = true
	return t.m
}

func (t *treeTxn[T]) Insert(k []byte, v T) (old T, replaced bool) {
	return t.writable().Set(string(k), v)
}

func (t *treeTxn[T]) Delete(k []byte) (old T, found bool) { return t.writable().Delete(borrow(k)) }
