package block

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/internal/invariant"
)

// Buffer is reference-counted memory for one large body. Buffers are reused because fresh memory
// must be zeroed, faulted in and cached, which takes as long as receiving and sending the body.
//
// NewBuffer and Hold take a reference; Done releases it. A Buffer whose references are not all
// released is garbage-collected instead of reused. Code without a reference may read the bytes only
// during the call that passes them. A nil Buffer stands for ordinary garbage-collected memory; Hold
// and Done ignore it.
type Buffer struct {
	bytes []byte
	refs  atomic.Int32
}

const (
	// spareBuffers bounds the bytes in the free list; see LimitBuffers.
	spareBuffers = 16 << 20
	// A body may leave 1/wasteful of a reused buffer empty.
	wasteful = 8
	// pageLen is what the Go runtime rounds large sizes up to.
	pageLen = 8 << 10
)

// buffers is the free list. The most recently freed buffer comes last and is reused first, because
// it is the most likely to be cached.
type buffers struct {
	mu     sync.Mutex
	spare  []*Buffer
	bytes  int
	limit  int // of bytes
	unused int // minimum length of spare since the last trim
}

var spare = buffers{limit: spareBuffers}

// LimitBuffers keeps the free buffers of the process within a sixteenth of a memory limit. TrimBuffers
// drops those that are there already.
func LimitBuffers(memory int64) { spare.setLimit(memory) }

func (s *buffers) setLimit(memory int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = int(min(memory/16, spareBuffers))
}

// NewBuffer returns a Buffer with one reference and room for n bytes, which are not zeroed.
func NewBuffer(n int) *Buffer {
	b := spare.take(n)
	if b == nil {
		b = &Buffer{bytes: make([]byte, (n+pageLen-1)/pageLen*pageLen)}
	}
	b.refs.Store(1)
	return b
}

// Bytes returns an empty slice with the capacity of b.
func (b *Buffer) Bytes() []byte { return b.bytes[:0] }

// Hold takes a reference.
func (b *Buffer) Hold() {
	if b != nil {
		b.refs.Add(1)
	}
}

// Done releases a reference. The caller must not use the bytes afterwards.
func (b *Buffer) Done() {
	if b == nil {
		return
	}
	switch n := b.refs.Add(-1); {
	case n == 0:
		spare.put(b)
	case n < 0:
		invariant.Broken("a body may have been overwritten", errors.New("its buffer was given back too often"))
	}
}

// TrimBuffers drops the free buffers that were not needed since the last call.
func TrimBuffers() { spare.trim() }

func (s *buffers) take(n int) *Buffer {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := len(s.spare) - 1; i >= 0; i-- {
		b := s.spare[i]
		if c := cap(b.bytes); c < n || c-n > c/wasteful+pageLen {
			continue
		}
		copy(s.spare[i:], s.spare[i+1:])
		s.shorten(len(s.spare) - 1)
		s.bytes -= cap(b.bytes)
		return b
	}
	return nil
}

func (s *buffers) put(b *Buffer) {
	if raceEnabled {
		clear(b.bytes) // lets tests detect a use after Done
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bytes+cap(b.bytes) <= s.limit {
		s.spare = append(s.spare, b)
		s.bytes += cap(b.bytes)
	}
}

func (s *buffers) trim() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.spare[:s.unused] {
		s.bytes -= cap(b.bytes)
	}
	kept := copy(s.spare, s.spare[s.unused:])
	s.shorten(kept)
	s.unused = kept
}

// shorten cuts the list to n. mu is held.
func (s *buffers) shorten(n int) {
	clear(s.spare[n:])
	s.spare = s.spare[:n]
	s.unused = min(s.unused, n)
}
