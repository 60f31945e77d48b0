package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/syserr"
	"github.com/brokerd/brokerd/store/volume"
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
// beforeMap is in badger_hooks.go. A compaction that cannot even create a table is stopped by the
// guard (compaction_guard.go).
//
// Allocation is no guarantee. Some file systems have none, and one that copies on write needs new
// space whenever a page changes. Open turns that off on btrfs (overwriteInPlace). This covers an
// existing store too, because each start creates all files anew that Badger writes through a map.
// It does not cover a snapshot's pages, or a kernel that asks for new space all the same. So the touch
// of each page (mend.go) finds such a disk full, and roomToRewrite covers the time until Badger's write.

const (
	// maxFolio is the largest unit of the page cache. A write through a memory map needs disk space
	// for the whole aligned unit.
	maxFolio = 2 << 20
	// manifestAhead is more than one flush and one compaction add to the MANIFEST. After a failed
	// append Badger's list of tables would differ from the file.
	manifestAhead = 64 << 10
	roomPause     = 50 * time.Millisecond
)

// retry calls f until it succeeds, also while the store closes.
func (s *Store) retry(f func() error) {
	for err := f(); err != nil; err = f() {
		s.reportTrouble(spaceError(err))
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
	if info, err := os.Stat(name); err == nil && volume.Allocated(info) >= n {
		return nil
	}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY, filePerm)
	if err != nil {
		return spaceError(err)
	}
	return errors.Join(spaceError(allocate(f, 0, n)), f.Close())
}

// roomToRewrite returns an error unless n bytes of touched pages could get new space. A file system
// that copies on write needs that if it writes them back before Badger has changed them, and a full
// one hurries to do so.
func (s *Store) roomToRewrite(n int64) error {
	if !s.copiesOnWrite {
		return nil
	}
	free, needed := s.FreeBytes(), n+s.opt.MinFree/8
	if free < needed {
		return fmt.Errorf("%w: %d bytes free, %d needed where changed pages are copied", ErrNoSpace, free, needed)
	}
	return nil
}

// renewManifest replaces the MANIFEST by a copy, because overwriteInPlace applies only to new files.
func (s *Store) renewManifest(*damage) error {
	if !s.inPlace {
		return nil
	}
	name := filepath.Join(s.opt.Dir, badger.ManifestFilename)
	content, err := diskread.File(name)
	if err != nil {
		return ignoreMissing(err)
	}
	return durable.Replace(name, content, filePerm)
}

// spaceError makes the error of a full file system an ErrNoSpace.
func spaceError(err error) error {
	full := syserr.Is(err, syscall.ENOSPC, syscall.EDQUOT)
	if full && !errors.Is(err, ErrNoSpace) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}

// faultError makes a fault in a memory map an ErrNoSpace if the disk is full. The signal carries no
// cause.
func (s *Store) faultError(err error) error {
	fault := errors.Is(err, errUnwritable) || diskread.OfDisk(err)
	if fault && s.FreeBytes() < s.opt.MinFree/4 {
		return fmt.Errorf("%w: %v", ErrNoSpace, err)
	}
	return err
}
