package store

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"syscall"
	"unsafe"

	"github.com/brokerd/brokerd/internal/durable"
)

// Failing disks
//
// The store waits for a disk that returns errors as it waits for one that hangs, and continues when
// the disk works again. Two things stand in the way:
//
//   - A write through a memory map cannot return an error. It raises SIGBUS, which ends the process
//     if it happens inside Badger. So the store makes each page writable just before Badger writes
//     to it, and waits while that fails (touch).
//   - After a failed sync the kernel takes the pages for clean, and the next sync succeeds without
//     them. So the committer copies the unsynced ends of the logs, verifies them, and writes them
//     again (mend). Open does not trust such pages either (dropCached).

// mapping is Badger's memory map of a file.
type mapping struct {
	name string
	data []byte
}

// mappings has the newest map of each kind of file that Badger keeps writing to.
type mappings struct{ keys, values, discards atomic.Pointer[mapping] }

// errUnwritable reports a fault in touch.
var errUnwritable = errors.New("the disk does not take a page")

// touch makes the pages of a range writable until their next write-back. It changes no byte, so it
// is harmless even if the map is gone.
func (m *mapping) touch(from, to int64) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if recover() != nil {
			err = fmt.Errorf("%w of %s", errUnwritable, m.name)
		}
	}()
	to = min(to, int64(len(m.data)))
	for at := from / pageSize * pageSize; at < to; at += pageSize {
		atomic.AddUint32((*uint32)(unsafe.Pointer(&m.data[at])), 0)
	}
	return nil
}

// touch makes the pages for the current transaction writable. It runs on the committer, or on Badger's
// goroutine while the committer waits.
func (l *activeLog) touch() error {
	if l == nil || l.mapping == nil || l.coming == 0 {
		return nil
	}
	return l.mapping.touch(l.end, l.reach())
}

// awaitPages repeats touch until it succeeds. That must touch all the pages that Badger writes next,
// in whichever file, because a page may be written back while the store waits for another. n is about
// their size.
func (s *Store) awaitPages(n int64, touch func() error) {
	s.retry(func() error {
		if err := touch(); err != nil {
			return s.faultError(err)
		}
		return s.roomToRewrite(n)
	})
}

// awaitTable returns when Badger can fill a new table. btrfs moves a file of less than a page into its
// metadata when it writes that back, and the file loses its allocated space. So such a one is not touched.
// Only a start and a stop flush one, and a compaction's has a draft.
func (s *Store) awaitTable(m *mapping) {
	length := int64(len(m.data))
	if s.inPlace && length < pageSize {
		s.retry(func() error { return s.roomToRewrite(length) })
		return
	}
	s.awaitPages(length, func() error { return m.touch(0, length) })
}

// awaitNextMemtable returns when Badger can open the log of its next memtable. After a failure it
// would have no memtable, and end the process.
func (s *Store) awaitNextMemtable() {
	s.retry(func() error {
		f, err := os.OpenFile(s.keyLog.next, os.O_CREATE|os.O_RDWR, filePerm)
		if err != nil {
			return spaceError(err)
		}
		return f.Close()
	})
}

// touchDiscards returns when a compaction can write its counts.
func (s *Store) touchDiscards() {
	m := s.maps.discards.Load()
	if m == nil {
		return
	}
	s.retry(func() error {
		b, err := os.ReadFile(m.name)
		if err != nil || len(b) != len(m.data) { // Badger has moved the map in order to grow it
			return err
		}
		used := len(b)
		for used > 0 && b[used-1] == 0 {
			used--
		}
		if err := m.touch(0, int64(used)+pageSize); err != nil {
			return s.faultError(err)
		}
		return s.roomToRewrite(int64(used))
	})
}

// errDropped is the one failure of the disk that needs a restart.
var errDropped = errors.New("the kernel has dropped writes that were not synced")

// errMending is a temporary error of Load.
var errMending = errors.New("the block cannot be read while the disk fails")

// mendedSince reports whether a repair has run at any time since Store.mends had the value before.
func (s *Store) mendedSince(before uint64) bool { return before%2 == 1 || s.mends.Load() != before }

// mend writes the unsynced ends of both logs again, after a failed sync. It may be repeated after
// any error but errDropped.
func (c *committer) mend() error {
	if !prefills {
		return errDropped // the ends are not known
	}
	for _, l := range []*activeLog{c.valueLog, c.keyLog} {
		if err := l.copyUnsynced(); err != nil {
			return err
		}
	}
	return errors.Join(c.valueLog.rewrite(c.s.opt.datasync), c.keyLog.rewrite(c.s.opt.datasync))
}

// copyUnsynced sets l.unsynced, unless it is set. The copy includes the zeros behind the entries,
// because the file system's records of their pages are in doubt as well.
func (l *activeLog) copyUnsynced() error {
	if l.unsynced != nil {
		return nil
	}
	if l.file == nil {
		if err := l.open(); err != nil {
			return err
		}
	}
	from := l.synced / pageSize * pageSize
	size := roundUp(max(l.end, l.ready), pageSize) - from
	b := make([]byte, size+pageSize)
	b = b[-uintptr(unsafe.Pointer(&b[0]))%uintptr(pageSize):][:size] // aligned, for direct I/O
	n, err := l.file.ReadAt(b, from)
	if err != nil && err != io.EOF {
		return err
	}
	for at := l.synced; at < l.end; {
		e, sound, _ := parseLogEntry(b[at-from:])
		if !sound {
			return fmt.Errorf("%w: %s, from byte %d", errDropped, l.file.Name(), at)
		}
		at += int64(len(e.raw))
	}
	l.unsynced = b[:n]
	return nil
}

// rewrite writes and syncs l.unsynced. It bypasses the page cache if it can: ext4 would write a
// cached page to its block again without marking the block as written.
func (l *activeLog) rewrite(datasync func(*os.File) error) error {
	from := l.synced / pageSize * pageSize
	direct := int64(len(l.unsynced)) / pageSize * pageSize
	if err := writeDirect(l.file.Name(), l.unsynced[:direct], from); errors.Is(err, syscall.EINVAL) {
		direct = 0
	} else if err != nil {
		return err
	}
	if _, err := l.file.WriteAt(l.unsynced[direct:], from+direct); err != nil {
		return err
	}
	if l.mapping != nil {
		takeError(l.mapping.data) // or Badger would fail a transaction over it, when the file is full
	}
	return datasync(l.file)
}

// dropCached makes Open read from the disk what the last run may have failed to sync.
func (s *Store) dropCached(d *damage) error {
	if d.clean {
		return nil
	}
	mems, err1 := numbered(s.opt.Dir, ".mem")
	tables, err2 := numbered(s.opt.Dir, ".sst")
	vlogs, err3 := numbered(s.values, ".vlog")
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	for _, name := range slices.Concat(vlogs[max(0, len(vlogs)-1):], mems, tables) {
		f, err := durable.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		if err = durable.SyncData(f); err != nil { // it may be the last run's error, which is reported once
			err = durable.SyncData(f)
		}
		dropReadAhead(f, 0)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}
