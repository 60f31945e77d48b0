package block

import "sync"

// An arena is a pooled byte slice in which a block is built. There are two sizes, so that a message
// routed to many queues does not take TargetLen bytes for each.

// SmallArena is the capacity in bytes that a block starts with.
const SmallArena = 4 << 10

var (
	small = sync.Pool{New: func() any { b := make([]byte, 0, SmallArena); return &b }}
	large = sync.Pool{New: func() any { b := make([]byte, 0, TargetLen); return &b }}
	// The pools hold pointers to slice headers; the headers themselves are recycled here.
	headers = sync.Pool{New: func() any { return new([]byte) }}
)

// GetArena returns an empty slice with a capacity of at least n bytes, from a pool if possible.
func GetArena(n int) []byte {
	pool := &small
	if n > SmallArena {
		pool = &large
	}
	p := pool.Get().(*[]byte)
	b := *p
	*p = nil
	headers.Put(p)
	if cap(b) < n {
		return make([]byte, 0, n)
	}
	return b[:0]
}

// PutArena returns a slice from GetArena to its pool. Nothing may refer to it afterwards. Slices of
// other capacities are left to the garbage collector.
func PutArena(b []byte) {
	var pool *sync.Pool
	switch cap(b) {
	case SmallArena:
		pool = &small
	case TargetLen:
		pool = &large
	default:
		return
	}
	p := headers.Get().(*[]byte)
	*p = b[:0]
	pool.Put(p)
}

// Grow returns buf with room for n more bytes. A small arena that is outgrown goes back to its
// pool.
func Grow(buf []byte, n int) []byte {
	if cap(buf)-len(buf) >= n {
		return buf
	}
	next := GetArena(len(buf) + n)
	next = append(next, buf...)
	PutArena(buf)
	return next
}
