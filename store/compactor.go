package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
)

// compactor merges new tables into the last level of the tree. It replaces Badger's compactors,
// which poll 40 times a second and would dominate the CPU time of an idle node.
type compactor struct {
	wake    chan struct{} // capacity 1
	stop    chan struct{}
	stopped chan struct{}
	running tasks.Mutex  // held during a compaction
	tables  atomic.Int64 // bytes of all tables; a compaction may need as much again
	// padded is the version before the last padding. The janitor waits for the garbage counts of the
	// deletions up to there.
	padded atomic.Uint64
	// leftovers has the paths of flushed memtable logs that Badger could not delete. A start would
	// replay them, so they must go before a compaction drops the deletions of their keys.
	leftovers sync.Map
}

// flushPause is the time allowed for Badger to flush a memtable. A slower flush is found at the
// next tick.
const flushPause = 50 * time.Millisecond

// A compaction rewrites the whole tree. In one above smallTree, new tables therefore wait until they
// are 1/newShare of it, or maxNewTables.
const (
	smallTree    = 2 << 20
	newShare     = 4
	maxNewTables = 16
)

const (
	// minUnmerged is the smallest block, in bytes, whose key costs less than writing it again.
	minUnmerged = 1 << 10
	// treePerByte is the size of the tree that justifies merging one byte to save a key. It keeps the
	// tree, and with it the time of a start, near the square root of the backlog.
	treePerByte = 16 << 10
)

// MergeBelow implements block.CopyingLog.
func (s *Store) MergeBelow() int { return max(minUnmerged, int(s.compactor.tables.Load()/treePerByte)) }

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
func (c *compactor) expect() { tasks.Signal(c.wake) }

// compact merges the tables, if there are new ones. It does not begin on a disk that another
// program has filled, where it would take the last space and then wait for more. The store refuses
// all writes at that point, so no tables pile up.
func (c *compactor) compact(s *Store) error {
	c.running.Lock()
	defer c.running.Unlock()
	for name := range c.leftovers.Range {
		if err := os.Remove(name.(string)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		c.leftovers.Delete(name)
	}
	levels, tables := s.db.Levels(), int64(0)
	for _, level := range levels {
		tables += level.Size
	}
	c.tables.Store(tables)
	if levels[0].NumTables == 0 || s.FreeBytes() < min(2*tables, s.opt.MinFree/4) {
		return nil
	}
	few := levels[0].NumTables < maxNewTables && levels[0].Size < tables/newShare
	if tables > smallTree && few && !c.awaited(s) {
		return nil
	}
	if err := s.cacheTables(); err != nil {
		return err
	}
	if err := s.compactionGuard.reset(); err != nil {
		return err
	}
	if err := s.allocateDiscards(); err != nil {
		return err
	}
	if err := s.db.Flatten(1); err != nil {
		if s.compactionGuard.shut() && s.FreeBytes() < s.opt.MinFree {
			err = ErrNoSpace
		} else if s.compactionGuard.shut() {
			err = errors.New("a table could not be created or synced")
		}
		return fmt.Errorf("compacting: %w", err)
	}
	return nil
}

// awaited reports whether the table of the last padding has yet to be merged.
func (c *compactor) awaited(s *Store) bool {
	return !slices.ContainsFunc(s.db.Tables(), func(t badger.TableInfo) bool {
		return t.Level > 0 && t.MaxVersion >= c.padded.Load()
	})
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
			if !tasks.SleepUnless(c.stop, flushPause) {
				return
			}
		}
		s.reportTrouble(c.compact(s)) // the next tick retries
	}
}
