package store

import (
	"time"

	"github.com/brokerd/brokerd/internal/clock"
)

// compactor merges new tables into the last level of the tree. It replaces Badger's compactors,
// which poll 40 times a second and would dominate the CPU time of an idle node.
type compactor struct {
	wake    chan struct{} // capacity 1
	stop    chan struct{}
	stopped chan struct{}
}

// flushPause is the time allowed for Badger to flush a memtable. A slower flush is found at the
// next tick.
const flushPause = 50 * time.Millisecond

// start runs the compactor. It must outlive all writes, which stall when tables pile up.
func (c *compactor) start(s *Store) {
	c.wake, c.stop, c.stopped = make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(c.stopped)
		c.run(s)
	}()
}

// end stops the compactor and waits for it; nothing may be written any more.
func (c *compactor) end() {
	close(c.stop)
	<-c.stopped
}

// expect announces that a memtable is being flushed.
func (c *compactor) expect() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// hasRoomToCompact reports false if another program has filled the disk so far that a copy of the
// tables may not fit. Badger writes that copy through a memory map, which would kill the process.
// The store refuses all writes at that point, so no tables pile up.
func (s *Store) hasRoomToCompact() bool {
	var tables int64
	for _, level := range s.db.Levels() {
		tables += level.Size
	}
	return s.FreeBytes() >= min(2*tables, s.opt.MinFree/4)
}

func (c *compactor) run(s *Store) {
	tick := clock.NewTicker(s.opt.tick)
	defer tick.Stop()
	for {
		select {
		case <-c.stop:
			return
		case <-tick.C():
		case <-c.wake:
			select {
			case <-c.stop:
				return
			case <-time.After(flushPause):
			}
		}
		if s.db.Levels()[0].NumTables > 0 && s.hasRoomToCompact() {
			_ = s.db.Flatten(1) // Badger logs the error; the next tick retries
		}
	}
}
