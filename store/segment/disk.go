package segment

import (
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
)

// Disk holds the files of a Store. [Dir] implements it on the file system.
type Disk interface {
	// List returns the names of all files.
	List() ([]string, error)
	// Open opens a file for reading and writing. Without create, the error is fs.ErrNotExist if
	// there is none.
	Open(name string, create bool) (File, error)
	// Remove deletes a file if it exists.
	Remove(name string) error
	// Sync makes the names of new files durable.
	Sync() error
	// Free returns the number of bytes that may still be written, or math.MaxInt64 if it is
	// unknown.
	Free() int64
	// Path returns what an operator calls a file.
	Path(name string) string
}

// File is a sparse file that grows as it is written.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Sync makes durable what was written, also through other handles.
	Sync() error
	// WriteBack starts writing n bytes to the disk. It may do nothing.
	WriteBack(at, n int64)
	// Evict drops from the page cache what the disk already has of n bytes, or of the rest of the
	// file if n is 0. It may do nothing.
	Evict(at, n int64)
	// Discard frees the disk space of n bytes. It may do nothing.
	Discard(at, n int64)
}

// Dir is the Disk in a directory. It creates the directory and its parent with the first file.
type Dir string

// List implements Disk.
func (d Dir) List() (names []string, err error) {
	entries, err := os.ReadDir(string(d))
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, unlessMissing(err)
}

// Open implements Disk.
func (d Dir) Open(name string, create bool) (File, error) {
	f, err := durable.OpenFile(d.Path(name), os.O_RDWR, 0)
	if create && errors.Is(err, fs.ErrNotExist) {
		if err = os.MkdirAll(string(d), 0o750); err == nil {
			f, err = durable.OpenFile(d.Path(name), os.O_RDWR|os.O_CREATE, 0o640)
		}
	}
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

// Remove implements Disk.
func (d Dir) Remove(name string) error { return unlessMissing(os.Remove(d.Path(name))) }

// Sync implements Disk. It covers the directories that Open may have created.
func (d Dir) Sync() error {
	parent := filepath.Dir(string(d))
	return errors.Join(durable.SyncDir(string(d)), durable.SyncDir(parent), durable.SyncDir(filepath.Dir(parent)))
}

// Free implements Disk.
func (d Dir) Free() int64 {
	free, err := durable.FreeBytes(string(d))
	if err != nil {
		return math.MaxInt64
	}
	return free
}

// Path implements Disk.
func (d Dir) Path(name string) string { return filepath.Join(string(d), name) }

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

type osFile struct{ *os.File }

func (f osFile) Sync() error { return durable.SyncData(f.File) }

func (f osFile) ReadAt(b []byte, at int64) (int, error) {
	return diskread.Reader{File: f.File}.ReadAt(b, at)
}
