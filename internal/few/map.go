// Package few provides a map for uses with thousands of instances that mostly hold one or two
// entries. A built-in map allocates room for eight entries at once and never shrinks.
package few

import (
	"iter"
	"maps"
	"slices"
)

// maxListed is the largest map that is searched linearly.
const maxListed = 8

// Map maps keys to values, and takes no memory while it is empty. The zero value is ready for use.
// It is not safe for concurrent use.
type Map[K comparable, V any] struct {
	list []entry[K, V]
	many map[K]V // replaces list once that overflows, until the map is empty again
}

type entry[K comparable, V any] struct {
	key   K
	value V
}

func (m *Map[K, V]) find(key K) int {
	for i := range m.list {
		if m.list[i].key == key {
			return i
		}
	}
	return -1
}

// Len returns the number of entries.
func (m *Map[K, V]) Len() int { return len(m.list) + len(m.many) }

// Get returns the value of a key, the zero value if there is none.
func (m *Map[K, V]) Get(key K) V {
	if i := m.find(key); i >= 0 {
		return m.list[i].value
	}
	return m.many[key]
}

// Set gives a key its value.
func (m *Map[K, V]) Set(key K, value V) {
	switch i := m.find(key); {
	case i >= 0:
		m.list[i].value = value
	case m.many != nil:
		m.many[key] = value
	case len(m.list) < maxListed:
		m.list = append(m.list, entry[K, V]{key, value})
	default:
		m.many, m.list = maps.Collect(m.All()), nil
		m.many[key] = value
	}
}

// Delete removes a key, if it is there.
func (m *Map[K, V]) Delete(key K) {
	if i := m.find(key); i >= 0 {
		m.list = slices.Delete(m.list, i, i+1)
	} else {
		delete(m.many, key)
	}
	if m.Len() == 0 {
		*m = Map[K, V]{}
	}
}

// All returns the entries in no particular order. The map must not be changed meanwhile.
func (m *Map[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, e := range m.list {
			if !yield(e.key, e.value) {
				return
			}
		}
		for key, value := range m.many {
			if !yield(key, value) {
				return
			}
		}
	}
}

// Clone returns a map with the same entries.
func (m *Map[K, V]) Clone() Map[K, V] { return Map[K, V]{slices.Clone(m.list), maps.Clone(m.many)} }
