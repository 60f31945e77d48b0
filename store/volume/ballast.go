package volume

import (
	"errors"
	"os"
	"path/filepath"
)

// Ballast is disk space that a node takes while there is plenty, and gives back when another program
// has filled the disk. To free space, a node must first write.
//
// The space belongs to a file without a name. So it also returns when the process ends, and lets the
// next one start. One goroutine at a time uses a Ballast.
type Ballast struct {
	Dir  string
	file *os.File
	size int64
	full int64 // the largest size so far
}

// Size returns the bytes that b holds.
func (b *Ballast) Size() int64 { return b.size }

// Grow makes b hold size bytes. The error wraps errors.ErrUnsupported if the file system cannot
// allocate space without writing it.
func (b *Ballast) Grow(size int64) error {
	if allocate == nil {
		return errors.ErrUnsupported
	}
	if b.file == nil {
		f, err := os.OpenFile(filepath.Join(b.Dir, "ballast"), os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		if err := os.Remove(f.Name()); err != nil {
			return errors.Join(err, f.Close())
		}
		b.file = f
	}
	if err := allocate(b.file, b.size, size); err != nil {
		return errors.Join(err, b.file.Truncate(b.size))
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
	if b.file.Truncate(b.size-step) != nil {
		return true // Release may still work
	}
	b.size -= step
	_ = b.file.Sync() // the space may return late, and counts as taken then
	wait()
	return b.Grow(b.size+step/2) == nil
}

// Release gives the space back. It is free on return even where that takes a commit of the file system.
func (b *Ballast) Release() error {
	if b.file == nil {
		return nil
	}
	return errors.Join(b.file.Truncate(0), b.file.Sync(), b.Close())
}

// Close is Release without the wait.
func (b *Ballast) Close() error {
	f := b.file
	b.file, b.size = nil, 0
	if f == nil {
		return nil
	}
	return f.Close()
}
