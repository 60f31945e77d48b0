package store

import (
	"strings"
	"sync/atomic"

	"github.com/brokerd/brokerd/internal/tasks"
)

// releaseAfter is how many bytes are read and written between two releases of pages.
const releaseAfter = 32 << 20

// minMapped is the least that a read counts for, because a page fault maps the neighbours too.
const minMapped = 32 << 10

// pager keeps the resident memory small. Badger reads and writes the value log through memory maps,
// whose pages count as memory of the process until the kernel needs it; a backlog that passes
// through would show in full.
type pager struct {
	touched atomic.Int64  // bytes since the last release
	due     chan struct{} // capacity 1
	stopped chan struct{}
}

// touch counts n bytes read or written.
func (p *pager) touch(n int) {
	if p.touched.Add(int64(n)) < releaseAfter {
		return
	}
	p.touched.Store(0)
	tasks.Signal(p.due)
}

// start runs the pager until stop is closed.
func (p *pager) start(s *Store, stop <-chan struct{}) {
	p.due, p.stopped = make(chan struct{}, 1), make(chan struct{})
	go func() {
		defer close(p.stopped)
		for tasks.Await(p.due, stop) {
			s.releasePages()
		}
	}()
}

// releasePages removes value-log pages from the resident set. The data stay in the page cache.
//
// No mapping may disappear meanwhile. Badger remaps only the newest file, which is skipped. It
// unmaps a file during garbage collection, which holds s.files. Close waits for the pager first.
func (s *Store) releasePages() {
	s.files.Lock()
	defer s.files.Unlock()
	names, err := numbered(s.values, ".vlog")
	if err != nil || len(names) < 2 {
		return
	}
	newest := names[len(names)-1]
	if err := releasePages(s.values, func(name string) bool {
		return strings.HasSuffix(name, ".vlog") && newer(newest, name)
	}); err != nil {
		s.note(err)
	}
}
