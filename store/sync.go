package store

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/brokerd/brokerd/internal/durable"
)

// syncer syncs Badger's memory-mapped logs through its own file descriptors. It belongs to the
// committer.
//
// A commit can rotate the memtable's log (*.mem) or the value log (*.vlog) and leave data in the
// old file, so that file is synced once more before it is closed. A memtable log that has already
// disappeared was flushed to a table, which Badger has synced along with the MANIFEST.
type syncer struct {
	mem, values logs
	datasync    func(*os.File) error
}

// logs tracks the log files of one kind. The directory stays open, so that commits continue when
// the process runs out of descriptors.
type logs struct {
	dir    *os.File
	ext    string
	open   map[string]*os.File // those that may hold unsynced data
	newest string
	active *activeLog // spares listing the directory; may be nil
}

// syncError is a failed sync. The kernel may have dropped what it could not write, so a later
// success alone does not make up for it (mend.go).
type syncError struct {
	file string
	err  error
}

func (e *syncError) Error() string { return fmt.Sprintf("syncing %s: %v", e.file, e.err) }
func (e *syncError) Unwrap() error { return e.err }

func newSyncer(lsm, values string, datasync func(*os.File) error) (*syncer, error) {
	s := &syncer{datasync: datasync, mem: logs{ext: ".mem", open: map[string]*os.File{}}, values: logs{ext: ".vlog", open: map[string]*os.File{}}}
	var err error
	if s.mem.dir, err = os.Open(lsm); err != nil {
		return nil, err
	}
	if s.values.dir, err = os.Open(values); err != nil {
		return nil, errors.Join(err, s.mem.dir.Close())
	}
	return s, nil
}

// track looks for new files. Names are numbers of fixed width, so they sort by age, until a width
// overflows: then the longer name is newer. After an error the next call finds the same files
// again.
func (l *logs) track() error {
	if l.active != nil && l.active.id == fileID(l.newest) {
		return nil
	}
	if _, err := l.dir.Seek(0, io.SeekStart); err != nil {
		return err
	}
	names, err := l.dir.Readdirnames(-1)
	if err != nil {
		return err
	}
	newest := l.newest
	for _, name := range names {
		if !strings.HasSuffix(name, l.ext) || !newer(name, l.newest) || fileID(name) == 0 ||
			l.active != nil && fileID(name) > l.active.id {
			continue
		}
		if l.open[name] == nil {
			f, err := durable.OpenFile(filepath.Join(l.dir.Name(), name), os.O_RDWR, 0) // Windows syncs only writable files
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err != nil {
				return err
			}
			l.open[name] = f
		}
		if newer(name, newest) {
			newest = name
		}
	}
	if newest == l.newest {
		return nil
	}
	// The new file's name must be as durable as its content.
	if err := durable.SyncOpenDir(l.dir); err != nil {
		return &syncError{l.dir.Name(), err}
	}
	l.newest = newest
	return nil
}

// newer compares file names that are numbers.
func newer(a, b string) bool {
	return byAge(a, b) > 0
}

// byAge orders file names that are numbers.
func byAge(a, b string) int {
	return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
}

// syncValues makes the value log durable as it is now, and returns the number of files synced.
func (s *syncer) syncValues() (n int, err error) {
	if err := s.values.track(); err != nil {
		return 0, fmt.Errorf("finding value logs: %w", err)
	}
	return s.syncFiles(&s.values)
}

// syncKeys makes the memtable's log durable as it is now.
func (s *syncer) syncKeys() (n int, err error) {
	if err := s.mem.track(); err != nil {
		return 0, fmt.Errorf("finding memtable logs: %w", err)
	}
	return s.syncFiles(&s.mem)
}

// syncAll does one after the other.
func (s *syncer) syncAll() (n int, err error) {
	if n, err = s.syncValues(); err != nil {
		return n, err
	}
	keys, err := s.syncKeys()
	return n + keys, err
}

// syncBoth does both at the same time: the file system puts them into one journal commit.
func (s *syncer) syncBoth() (n int, err error) {
	type result struct {
		n   int
		err error
	}
	done := make(chan result, 1)
	go func() {
		n, err := s.syncValues()
		done <- result{n, err}
	}()
	n, err = s.syncKeys()
	r := <-done
	return n + r.n, errors.Join(err, r.err)
}

// room tells whether Badger can open the files that it needs for another memtable and a table. If
// it cannot, it ends the process.
func (s *syncer) room() (n int, err error) {
	var files [8]*os.File
	for i := range files {
		if files[i], err = os.Open(s.mem.dir.Name()); err != nil {
			break
		}
		defer files[i].Close()
	}
	return 0, err
}

// syncFiles syncs all files and closes all but the newest.
func (s *syncer) syncFiles(l *logs) (n int, err error) {
	for name, f := range l.open {
		if err := s.datasync(f); err != nil {
			return n, &syncError{f.Name(), err}
		}
		n++
		if name != l.newest {
			delete(l.open, name)
			f.Close()
		}
	}
	return n, nil
}

func (s *syncer) close() {
	for _, l := range []*logs{&s.mem, &s.values} {
		for _, f := range l.open {
			f.Close()
		}
		l.dir.Close()
	}
}
