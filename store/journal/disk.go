package journal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/brokerd/brokerd/internal/durable"
)

// Disk holds the files of a journal. [Dir] implements it on the file system.
type Disk interface {
	// List returns the names of all files.
	List() ([]string, error)
	// Open opens a file for reading and writing. The error is fs.ErrNotExist if there is none.
	Open(name string) (File, error)
	// Create atomically and durably creates a file that starts with head and is padded with zeros
	// to size.
	Create(name string, head []byte, size int64) (File, error)
	Remove(name string) error
	// Boot returns a number that changes whenever unsynced writes may have been lost, 0 if there is
	// no way to tell.
	Boot() uint64
}

// File is a file of fixed length.
type File interface {
	io.ReaderAt
	// WriteAt is for appending, by one caller at a time. It may zero the bytes after the write, up
	// to the next multiple of 4 KiB.
	io.WriterAt
	io.Closer
	Size() (int64, error)
	// Sync makes durable what was written.
	Sync() error
}

// Dir returns a Disk for a directory, which it creates if needed. Its Create fails if it would
// leave fewer than floor bytes free.
func Dir(path string, floor int64) (Disk, error) {
	if err := os.MkdirAll(path, 0o750); err != nil {
		return nil, err
	}
	d := dir{path: path, floor: floor}
	names, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	for _, e := range names {
		if e.Type().IsRegular() && strings.HasSuffix(e.Name(), unfinished) {
			if err := os.Remove(filepath.Join(path, e.Name())); err != nil {
				return nil, err
			}
		}
	}
	// A killed process may have left a new file's name unsynced, and callers delete what it replaces.
	return d, errors.Join(durable.SyncDir(path), durable.SyncDir(filepath.Dir(path)))
}

// Exists reports whether a directory holds journal files. It changes nothing.
func Exists(path string) (bool, error) {
	ids, err := fileIDs(dir{path: path})
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return len(ids) > 0, err
}

type dir struct {
	path  string
	floor int64
	// unwritten lets Create allocate the zeros instead of writing them.
	unwritten bool
}

// allocating returns the variant of d that only allocates new files.
func allocating(d Disk) Disk {
	if own, ok := d.(dir); ok {
		own.unwritten = true
		return own
	}
	return d
}

// belowFloor returns the variant of d that leaves only half of its floor free.
func belowFloor(d Disk) Disk {
	if own, ok := d.(dir); ok {
		own.floor /= 2
		return own
	}
	return d
}

// unfinished is the suffix of a file that Create has not completed.
const unfinished = ".new"

func (d dir) List() (names []string, err error) {
	entries, err := os.ReadDir(d.path)
	for _, e := range entries {
		if e.Type().IsRegular() && !strings.HasSuffix(e.Name(), unfinished) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

func (d dir) Open(name string) (File, error) {
	f, err := durable.OpenFile(filepath.Join(d.path, name), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	fi, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return newOSFile(f, fi.Size()), nil
}

func (d dir) Create(name string, head []byte, size int64) (File, error) {
	path := filepath.Join(d.path, name)
	if free, err := durable.FreeBytes(d.path); err == nil && d.floor > 0 && size > witnessLen && free < size+d.floor {
		return nil, fmt.Errorf("creating %s: %w: %d bytes are free, and it takes %d and leaves %d to others", path, syscall.ENOSPC, free, size, d.floor)
	}
	if filepath.Dir(name) != "." {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o750), durable.SyncDir(d.path)); err != nil {
			return nil, err
		}
	}
	made, err := durable.OpenFile(path+unfinished, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o640)
	if err != nil {
		return nil, err
	}
	f := newOSFile(made, size)
	if err := d.fill(f, head, size, path); err != nil {
		err = errors.Join(fmt.Errorf("creating %s: %w", path, err), f.Close())
		_ = os.Remove(made.Name()) // it may be what fills the disk
		return nil, err
	}
	return f, nil
}

func (d dir) fill(f *osFile, head []byte, size int64, path string) error {
	if _, err := f.WriteAt(head, 0); err != nil {
		return err
	}
	at := int64(len(head))
	if d.unwritten && allocate(f.f, size) {
		at = size
	}
	for zeros := make([]byte, min(maxDirect, max(size-at, 0))); at < size; {
		n, err := f.WriteAt(zeros[:min(maxDirect-at%maxDirect, size-at)], at)
		if err != nil {
			return err
		}
		at += int64(n)
	}
	if err := f.f.Sync(); err != nil {
		return err
	}
	if err := os.Rename(f.f.Name(), path); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(path))
}

func (dir) Boot() uint64 { return bootID() }

func (d dir) Remove(name string) error {
	if err := os.Remove(filepath.Join(d.path, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
