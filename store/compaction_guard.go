package store

import (
	"cmp"
	"errors"
	"io"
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
	missing int        // tables of the running compaction that are not known to be durable
	tables  []newTable // those of them that Badger has mapped
}

// newTable is a table of the running compaction.
type newTable struct {
	// file was opened before Badger's writes, so that its sync reports every failed write-back.
	file  *os.File
	draft *os.File // what Badger writes to instead, or nil; see Store.draftFor
}

// filled reports whether Badger has written the whole table.
func (t newTable) filled() bool {
	_, err := checkTable(cmp.Or(t.draft, t.file).Name())
	return err == nil
}

// copyDraft gives the file the content of the draft, if there is one.
func (t newTable) copyDraft() error {
	if t.draft == nil {
		return nil
	}
	content, err := io.ReadAll(t.draft)
	if err == nil {
		_, err = t.file.Write(content)
	}
	return err
}

func (t newTable) close() error {
	if t.draft != nil {
		t.draft.Close() // Badger's map keeps the content
	}
	return t.file.Close()
}

// guardDirName is that subdirectory. Existing data directories have it under this name.
const guardDirName = "gate"

// dir returns the store's directory as Badger knows it.
func (g *compactionGuard) dir() string { return g.path + string(filepath.Separator) + ".." }

// reset opens the guard. No compaction may be running.
func (g *compactionGuard) reset() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, t := range g.tables {
		t.close()
	}
	g.missing, g.tables = 0, nil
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
func (g *compactionGuard) mapped(name string, draft *os.File) {
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	t := newTable{f, draft}
	if err != nil { // the compaction fails, and is repeated
		t.close()
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.tables = append(g.tables, t)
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
	g.tables = slices.DeleteFunc(g.tables, func(t newTable) bool {
		if !t.filled() {
			return false
		}
		if errors.Join(t.copyDraft(), g.datasync(t.file), t.close()) != nil {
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
