package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
)

// gate keeps a compaction from losing keys. If Badger cannot create one of the new tables, as on a
// full XFS or without a free descriptor, it ignores the error and deletes the old tables anyway.
//
// It does give up a compaction if it cannot open its directory afterwards, to sync it. So Badger
// knows that directory as "gate/..", and the empty subdirectory exists only while every table that
// the compaction has begun also has a file. Badger cleans all other paths, which removes the
// detour.
type gate struct {
	path  string
	retry func(func() error)
	armed atomic.Bool // the store sees Badger's memory maps; without that the gate stays open

	mu      sync.Mutex
	missing int // tables of the running compaction without a file
}

const gateName = "gate"

// dir returns the store's directory as Badger knows it.
func (g *gate) dir() string { return g.path + string(filepath.Separator) + ".." }

// reset opens the gate. No compaction may be running.
func (g *gate) reset() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.missing = 0
	if err := os.Mkdir(g.path, 0o750); !errors.Is(err, fs.ErrExist) {
		return spaceError(err)
	}
	return nil
}

// shut reports whether a compaction would be given up now.
func (g *gate) shut() bool {
	_, err := os.Stat(g.path)
	return errors.Is(err, fs.ErrNotExist)
}

// logged is given Badger's debug lines. One of them precedes each table of a compaction.
func (g *gate) logged(format string, args []any) {
	if !strings.HasPrefix(format, "[%d] LOG Compact. Added %d keys.") || args[1] == uint64(0) || !g.armed.Load() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.missing++
	g.retry(func() error { return os.RemoveAll(g.path) })
}

// mapped is called on the goroutine on which Badger has mapped a file.
func (g *gate) mapped() {
	if !calledBy(".(*levelsController).subcompact") {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.missing--; g.missing == 0 {
		_ = os.Mkdir(g.path, 0o750) // otherwise the compaction fails, and is repeated
	}
}

// calledBy reports whether the name of a function on this goroutine's stack contains part.
func calledBy(part string) bool {
	var pcs [32]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs[:])])
	for {
		frame, more := frames.Next()
		if found := strings.Contains(frame.Function, part); found || !more {
			return found
		}
	}
}
