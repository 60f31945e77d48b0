// Package recent remembers something about the latest clients, in bounded memory.
package recent

import (
	"net"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// maxKeys is the size of a Table.
const maxKeys = 4096

// Table keeps the values of the keys that were updated last. The zero value is empty. It is safe
// for concurrent use.
type Table[K comparable, V any] struct {
	mu  sync.Mutex
	lru *simplelru.LRU[K, V] // nil until the first Update
}

// Update replaces the value of key, which is zero at first. change runs under the table's lock.
func (t *Table[K, V]) Update(key K, change func(V) V) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lru == nil {
		t.lru, _ = simplelru.NewLRU[K, V](maxKeys, nil) // the size is valid
	}
	old, _ := t.lru.Peek(key)
	t.lru.Add(key, change(old))
}

// All yields the entries, oldest first, under the table's lock.
func (t *Table[K, V]) All(yield func(K, V) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lru == nil {
		return
	}
	for _, key := range t.lru.Keys() {
		if v, _ := t.lru.Peek(key); !yield(key, v) {
			return
		}
	}
}

// Host returns an address without its port, which differs for each connection of a client.
func Host(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}
