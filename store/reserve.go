package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/internal/durable"
)

// Full disks
//
// Badger writes sparse files through memory maps, on its own goroutines. If the file system cannot
// provide a page, the kernel sends SIGBUS and the process ends. No check of the free space prevents
// that, because another program may take it a moment later. So the store allocates every page
// before Badger touches it:
//
//	ends of the logs       the committer, before each transaction; if it cannot, the ops fail (activeLog)
//	next memtable's log    the committer, since Badger ends the process if it cannot create that file
//	tables, starts of logs beforeMap; it waits for room, since Badger cannot be told of a failure
//	MANIFEST, DISCARD      with each table, and before each compaction
//
// A compaction that cannot even create a table is stopped by the gate (gate.go).

const (
	// maxFolio is the largest unit of the page cache. A write through a memory map needs disk space
	// for the whole aligned unit.
	maxFolio = 2 << 20
	// manifestAhead is more than one flush and one compaction add to the MANIFEST. After a failed
	// append Badger's list of tables would differ from the file.
	manifestAhead = 64 << 10
	roomPause     = 50 * time.Millisecond
)

// mappers has the open stores, by the resolved paths of their directories.
var mappers sync.Map

// watchMaps has beforeMap called for the store's files, until the result is called.
func (s *Store) watchMaps() (stop func(), err error) {
	dirs := []string{s.opt.Dir, s.values}
	for i := range dirs {
		if dirs[i], err = filepath.Abs(dirs[i]); err == nil {
			dirs[i], err = filepath.EvalSymlinks(dirs[i])
		}
		if err != nil {
			return nil, err
		}
	}
	for _, dir := range dirs {
		mappers.Store(dir, s)
	}
	return func() {
		for _, dir := range dirs {
			mappers.CompareAndDelete(dir, s)
		}
	}, nil
}

// beforeMap returns when Badger can write to a file of which it is about to map length bytes. It
// runs on Badger's goroutine.
func (s *Store) beforeMap(name string, length int64) {
	s.gate.armed.Store(true)
	if s.opt.onMap != nil {
		s.opt.onMap(name)
	}
	switch ext := filepath.Ext(name); {
	case ext == ".vlog" && length != 2*s.opt.ValueFile:
		return // it is complete, and may have holes on purpose
	case ext == ".vlog" || ext == ".mem":
		length = min(length, maxFolio)
	}
	s.retry(func() error { return allocateFile(name, length) })
	if strings.HasSuffix(name, ".sst") {
		s.retry(func() error { return allocateAhead(filepath.Join(s.opt.Dir, badger.ManifestFilename), manifestAhead) })
		// Badger deletes a flushed memtable's log without making the table's name durable.
		s.retry(func() error { return durable.SyncDir(s.opt.Dir) })
	}
}

// afterMap notes a new map, and returns when Badger's first writes to it cannot fault (mend.go).
func (s *Store) afterMap(m *mapping) {
	first := int64(0)
	switch ext := filepath.Ext(m.name); {
	case ext == ".sst":
		first = int64(len(m.data))
		if !calledBy("table.CreateTable") {
			return
		}
		defer s.gate.mapped(m.name)
	case ext == ".mem":
		if s.maps.keys.Store(m); calledBy(".ensureRoomForWrite") {
			first = logHeaderLen + logBytes(1, padKeyLen) + maxEntryHeader // see rotate
		}
	case ext == ".vlog" && calledBy(".createVlogFile"):
		s.maps.values.Store(m)
		first = logHeaderLen + maxEntryHeader
	case filepath.Base(m.name) == filepath.Base(s.discardName()):
		s.maps.discards.Store(m)
	}
	s.retry(func() error { return m.touch(0, first) })
}

// retry calls f until it succeeds, also while the store closes.
func (s *Store) retry(f func() error) {
	for err := f(); err != nil; err = f() {
		s.reportTrouble(err)
		time.Sleep(roomPause)
	}
}

// allocateAhead allocates at least n bytes behind the end of a file.
func allocateAhead(name string, n int64) error {
	info, err := os.Stat(name)
	if err != nil {
		return err
	}
	return allocateFile(name, roundUp(info.Size()+n, n))
}

// allocateFile allocates the first n bytes of a file, unless it takes as much space already: XFS
// refuses even that when it is full. It creates a missing file, and changes no file's length.
func allocateFile(name string, n int64) error {
	if info, err := os.Stat(name); err == nil && allocated(info) >= n {
		return nil
	}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY, filePerm)
	if err != nil {
		return spaceError(err)
	}
	return errors.Join(spaceError(allocate(f, 0, n)), f.Close())
}

// spaceError makes the error of a full file system an ErrNoSpace.
func spaceError(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}
