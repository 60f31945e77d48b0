package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// compactionGuard keeps a compaction from losing keys. If Badger cannot create or sync one of the
// new tables, it ignores the error and deletes the old tables anyway.
//
// It does give up a compaction if it cannot open its directory afterwards, to sync it. So Badger
// knows that directory as "gate/..", and the empty subdirectory exists only while every table that
// the compaction has begun is whole and durable. Badger cleans all other paths, which removes the
// detour. badger_hooks.go tells the guard what a compaction does.
type compactionGuard struct {
	path     string
	retry    func(func() error)
	datasync func(*os.File) error
	armed    atomic.Bool // the store sees Badger's memory maps; without that the guard stays open

	mu      sync.Mutex
	missing int // tables of the running compaction that are not known to be durable
	// files has those of them that Badger has mapped. They were opened before its writes, so that
	// their syncs report every failed write-back.
	files []*os.File
}

// guardDirName is that subdirectory. Existing data directories have it under this name.
const guardDirName = "gate"

// dir returns the store's directory as Badger knows it.
func (g *compactionGuard) dir() string { return g.path + string(filepath.Separator) + ".." }

// reset opens the guard. No compaction may be running.
func (g *compactionGuard) reset() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, f := range g.files {
		f.Close()
	}
	g.missing, g.files = 0, nil
	if err := os.Mkdir(g.path, 0o750); !errors.Is(err, fs.ErrExist) {
		return spaceError(err)
	}
	return nil
}

// shut reports whether a compaction would be given up now.
func (g *compactionGuard) shut() bool {
	_, err := os.Stat(g.path)
	return errors.Is(err, fs.ErrNotExist)
}

// begun is called before Badger creates a table of a compaction.
func (g *compactionGuard) begun() {
	if !g.armed.Load() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.missing++
	g.retry(func() error { return os.RemoveAll(g.path) })
}

// mapped is called before Badger writes to a table of a compaction.
func (g *compactionGuard) mapped(name string) {
	if f, err := os.Open(name); err == nil { // otherwise the compaction fails, and is repeated
		g.mu.Lock()
		defer g.mu.Unlock()
		g.files = append(g.files, f)
	}
}

// verify is called when a part of a compaction has begun its last table. It opens the guard if all
// tables so far become durable in time. Badger gives no sign when it has failed to create one.
func (g *compactionGuard) verify(wait time.Duration) {
	for deadline := time.Now().Add(wait); !g.verifyWritten() && time.Now().Before(deadline); {
		time.Sleep(2 * time.Millisecond)
	}
}

// verifyWritten syncs the tables that Badger has filled, and reports whether none is left to wait
// for.
func (g *compactionGuard) verifyWritten() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	failed := false
	g.files = slices.DeleteFunc(g.files, func(f *os.File) bool {
		if _, err := checkTable(f.Name()); err != nil {
			return false
		}
		if errors.Join(g.datasync(f), f.Close()) != nil {
			failed = true
		} else {
			g.missing--
		}
		return true
	})
	if g.missing == 0 {
		_ = os.Mkdir(g.path, 0o750) // otherwise the compaction fails, and is repeated
	}
	return g.missing == 0 || failed
}
