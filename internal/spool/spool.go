package spool

import (
	"io"
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// patience is how long a write waits before the output counts as blocked.
	patience = 100 * time.Millisecond
	// capacity is the size of the buffer in bytes. A single line may exceed it.
	capacity = 4 << 20
)

// Writer passes lines on in order. It is safe for concurrent use.
type Writer struct {
	out     io.Writer
	dropped func(lines int)

	mu      sync.Mutex // guards the rest
	lines   [][]byte
	size    int           // of lines
	lost    int           // lines dropped since the last call of dropped
	drained chan struct{} // closed when drain ends; nil unless it runs
	blocked bool          // writes do not wait for drained
}

// New returns a Writer for out. It calls dropped, which may write, when out has caught up after lines
// were dropped.
func New(out io.Writer, dropped func(lines int)) *Writer { return &Writer{out: out, dropped: dropped} }

// Write takes one line. It never fails.
func (w *Writer) Write(line []byte) (int, error) {
	w.mu.Lock()
	if w.size < capacity {
		w.lines, w.size = append(w.lines, append([]byte(nil), line...)), w.size+len(line)
	} else {
		w.lost++
	}
	if w.drained == nil {
		w.drained = make(chan struct{})
		go w.drain()
	}
	drained, blocked := w.drained, w.blocked
	w.mu.Unlock()
	if !blocked && tasks.SleepUnless(drained, patience) {
		w.mu.Lock()
		w.blocked = w.blocked || w.drained == drained
		w.mu.Unlock()
	}
	return len(line), nil
}

// Flush waits until all lines are written, but no longer than limit.
func (w *Writer) Flush(limit time.Duration) {
	w.mu.Lock()
	drained := w.drained
	w.mu.Unlock()
	if drained != nil {
		tasks.SleepUnless(drained, limit)
	}
}

// drain writes lines until none is left.
func (w *Writer) drain() {
	w.mu.Lock()
	for len(w.lines) > 0 || w.lost > 0 {
		if len(w.lines) == 0 {
			lost := w.lost
			w.lost, w.blocked = 0, true // its line must not wait for this goroutine
			w.mu.Unlock()
			w.dropped(lost)
			w.mu.Lock()
			continue
		}
		line := w.lines[0]
		w.lines[0], w.lines, w.size = nil, w.lines[1:], w.size-len(line)
		w.mu.Unlock()
		_, _ = w.out.Write(line) // there is no other place to report it
		w.mu.Lock()
	}
	close(w.drained)
	w.drained, w.blocked = nil, false
	w.mu.Unlock()
}
