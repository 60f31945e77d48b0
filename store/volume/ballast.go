package volume

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Ballast is disk space that a node takes while there is plenty, and gives back when another program
// has filled the disk. To free space, a node must first write.
//
// The space belongs to a file that outlasts the process, because that program would take it as soon as
// a crash freed it. The file holds no data. One goroutine at a time uses a Ballast.
type Ballast struct {
	path string
	size int64
	full int64 // the largest size so far
}

// BallastDir is the folder of the ballast in the store's directory. The store does not count what is
// in other folders than its own.
const BallastDir = "ballast"

// BallastOf returns the ballast of the store in dir, with the space that an earlier process has left
// in it. A sparse file, as a copy of the directory may have, counts as empty.
func BallastOf(dir string) *Ballast {
	b := &Ballast{path: filepath.Join(dir, BallastDir, "space")}
	if info, err := os.Stat(b.path); err == nil && Allocated(info) >= info.Size() {
		b.size, b.full = info.Size(), info.Size()
	}
	return b
}

// Size returns the bytes that b holds.
func (b *Ballast) Size() int64 { return b.size }

// Grow makes b hold size bytes. The error wraps errors.ErrUnsupported if the file system cannot
// allocate space without writing it.
func (b *Ballast) Grow(size int64) error {
	if allocate == nil {
		return errors.ErrUnsupported
	}
	if err := os.MkdirAll(filepath.Dir(b.path), 0o750); err != nil {
		return err
	}
	f, err := os.OpenFile(b.path, os.O_CREATE|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.Truncate(b.size); err != nil { // a sparse file is longer
		return err
	}
	if err := allocate(f, b.size, size); err != nil {
		return errors.Join(err, f.Truncate(b.size))
	}
	b.size, b.full = size, max(b.full, size)
	return nil
}

// probeShare is the part of the ballast with which Probe looks for a program that is still writing.
const probeShare = 128

// Probe reports whether released space would stay free. A program that is still filling the disk would
// take it all, and none would be left for the time when it has stopped. So Probe gives back only a
// small part, calls wait, and tries to take that again.
func (b *Ballast) Probe(wait func()) (unwanted bool) {
	step := b.full / probeShare
	if b.size <= step {
		return true
	}
	if b.shrink(b.size-step) != nil {
		return true // Release may still work
	}
	wait()
	return b.Grow(b.size+step/2) == nil
}

// Release gives the space back.
func (b *Ballast) Release() error {
	err := b.shrink(0)
	b.size = 0
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// shrink frees all but size bytes, and waits for the commit that some file systems need for that.
func (b *Ballast) shrink(size int64) error {
	f, err := os.OpenFile(b.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		return err
	}
	b.size = size
	_ = f.Sync() // at worst the space returns late
	return nil
}
