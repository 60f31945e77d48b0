package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// allocated returns the bytes that a file takes on disk; Badger's newest files are sparse and much
// longer.
func allocated(fi os.FileInfo) int64 {
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		return st.Blocks * 512
	}
	return fi.Size()
}

// lockDir locks dir against other stores until the returned file is closed.
func lockDir(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, "store.lock"), os.O_CREATE|os.O_RDWR, 0o640)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, fmt.Errorf("in use by another store: %w", err)
	}
	return f, nil
}

// mapFile maps a file for reading, up to its first hole: Badger's newest files are mostly holes.
func mapFile(name string) (b []byte, unmap func(), err error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	size, err := unix.Seek(int(f.Fd()), 0, unix.SEEK_HOLE)
	if err == unix.ENXIO || err == nil && size == 0 {
		return nil, func() {}, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("looking for the end of %s: %w", name, err)
	}
	b, err = unix.Mmap(int(f.Fd()), 0, int(size), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, nil, fmt.Errorf("mapping %s: %w", name, err)
	}
	return b, func() { _ = unix.Munmap(b) }, nil
}

// punch deallocates a range of a file, which then reads as zeros.
func punch(name string, from, to int64) error {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, from, to-from)
}

// prefills says that writes and memory maps share one page cache, see activeLog.
const prefills = true

// dropReadAhead drops the unused pages of f from an offset on, and turns read-ahead off for f. A
// page that was read ahead triggers the next read-ahead when it is touched.
func dropReadAhead(f *os.File, from int64) {
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) // both are hints
	_ = unix.Fadvise(int(f.Fd()), from, 0, unix.FADV_DONTNEED)
}

// writeDirect writes whole pages past the page cache, from aligned memory.
func writeDirect(name string, b []byte, at int64) error {
	f, err := os.OpenFile(name, os.O_WRONLY|unix.O_DIRECT, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, at)
	return errors.Join(err, f.Close())
}

// takeError syncs a memory map for the error, which the kernel reports once to each open file.
func takeError(mapped []byte) { _ = unix.Msync(mapped, unix.MS_SYNC) }

// allocate reserves disk space for a range of f, which may lie behind its end. It does nothing on a
// file system that cannot.
func allocate(f *os.File, from, to int64) error {
	for {
		switch err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, from, to-from); err {
		case unix.EINTR:
		case nil, unix.EOPNOTSUPP, unix.ENOSYS:
			return nil
		default:
			return &os.PathError{Op: "allocating", Path: f.Name(), Err: err}
		}
	}
}
