// Package disktest provides an in-memory journal.Disk that simulates power cuts, killed processes
// and damaged files. It is for tests of the journal and its users, and is safe for concurrent use.
package disktest

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/brokerd/brokerd/store/journal"
)

// Disk implements journal.Disk. A power cut loses an arbitrary part of the unsynced writes.
type Disk struct {
	mu     sync.Mutex
	files  map[string]*content
	hookMu sync.Mutex // held while hook runs
	hook   func()
	// FailSync and FailCreate inject errors. Set them before the disk is used; they must not use
	// it. Written data stay readable after a failed sync.
	FailSync, FailCreate func() error
	dead                 bool
	cuts                 uint64
}

// content holds a file's bytes as readers see them and as they would survive a power cut.
type content struct {
	data, durable []byte
	dirty         [][2]int // ranges of data that were written since the last sync
	unreadable    bool
}

// ErrOff is returned for changes after Off.
var ErrOff = errors.New("the power is off")

// New returns an empty disk.
func New() *Disk { return &Disk{files: map[string]*content{}} }

// OnChange calls f after each write, and before and after each durable change. f may call only Cut.
// The calls do not overlap, and those of the previous function have ended when OnChange returns.
func (d *Disk) OnChange(f func()) {
	d.hookMu.Lock()
	defer d.hookMu.Unlock()
	d.hook = f
}

// sector is what a disk writes whole or not at all.
const sector = 512

// Cut returns a copy of the disk as a power cut would leave it now; d is unaffected. r decides
// which unsynced sectors survive. The functions in others run at the same instant, to cut the power
// of other simulated devices, which must change only inside Do.
func (d *Disk) Cut(r *rand.Rand, others ...func()) *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range others {
		f()
	}
	next := New()
	next.cuts = d.cuts + 1
	for _, name := range slices.Sorted(maps.Keys(d.files)) {
		c := d.files[name]
		left := slices.Clone(c.durable)
		mode := r.IntN(4) // nothing, everything, or some of it
		for _, w := range c.dirty {
			for at := w[0]; at < w[1]; {
				end := min((at/sector+1)*sector, w[1])
				if mode == 1 || mode > 1 && r.IntN(2) == 0 {
					copy(left[at:end], c.data[at:end])
				}
				at = end
			}
		}
		next.files[name] = &content{data: left, durable: slices.Clone(left)}
	}
	return next
}

// Do calls f at a moment when the power is on, and returns ErrOff otherwise.
func (d *Disk) Do(f func()) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dead {
		return ErrOff
	}
	f()
	return nil
}

// Dir returns the files whose names begin with name and a slash, as a disk of its own.
func (d *Disk) Dir(name string) journal.Disk { return sub{d, name + "/"} }

type sub struct {
	d      *Disk
	prefix string
}

func (s sub) List() (names []string, err error) {
	all, err := s.d.List()
	for _, n := range all {
		if rest, ok := strings.CutPrefix(n, s.prefix); ok {
			names = append(names, rest)
		}
	}
	return names, err
}

func (s sub) Open(name string) (journal.File, error) { return s.d.Open(s.prefix + name) }
func (s sub) Create(name string, head []byte, size int64) (journal.File, error) {
	return s.d.Create(s.prefix+name, head, size)
}
func (s sub) Remove(name string) error { return s.d.Remove(s.prefix + name) }

func (s sub) Boot() uint64 { return s.d.Boot() }

// Boot implements journal.Disk.
func (d *Disk) Boot() uint64 { return 1 + d.cuts }

// Kill returns the disk as the next process finds it if this one is killed now.
func (d *Disk) Kill() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := New()
	next.cuts = d.cuts
	for name, c := range d.files {
		next.files[name] = &content{slices.Clone(c.data), slices.Clone(c.durable), slices.Clone(c.dirty), c.unreadable}
	}
	return next
}

// Truncate shortens a file that is not open.
func (d *Disk) Truncate(name string, size int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := d.files[name]
	c.data, c.durable, c.dirty = c.data[:size], c.durable[:size], nil
}

// FailReads sets whether reads fail for the existing files whose names begin with prefix. A file that
// replaces one of them can be read.
func (d *Disk) FailReads(prefix string, fail bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, c := range d.files {
		if strings.HasPrefix(name, prefix) {
			c.unreadable = fail
		}
	}
}

// Off makes all further changes fail, as if the machine had lost power.
func (d *Disk) Off() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.dead = true
}

// Edit changes the content of a file, as a failing disk does. It reports whether there is such a
// file.
func (d *Disk) Edit(name string, f func(data []byte)) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := d.files[name]
	if c == nil {
		return false
	}
	f(c.data)
	copy(c.durable, c.data)
	return true
}

func (d *Disk) changing() {
	d.hookMu.Lock()
	defer d.hookMu.Unlock()
	if d.hook != nil {
		d.hook()
	}
}

// List implements journal.Disk.
func (d *Disk) List() ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Keys(d.files)), nil
}

// Open implements journal.Disk.
func (d *Disk) Open(name string) (journal.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[name] == nil {
		return nil, fs.ErrNotExist
	}
	return &file{d, d.files[name], name}, nil
}

// Create implements journal.Disk.
func (d *Disk) Create(name string, head []byte, size int64) (journal.File, error) {
	d.changing()
	defer d.changing()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dead {
		return nil, ErrOff
	}
	if d.FailCreate != nil {
		if err := d.FailCreate(); err != nil {
			return nil, err
		}
	}
	c := &content{data: make([]byte, size), durable: make([]byte, size)}
	copy(c.data, head)
	copy(c.durable, head)
	d.files[name] = c
	return &file{d, c, name}, nil
}

// Remove implements journal.Disk.
func (d *Disk) Remove(name string) error {
	d.changing()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dead {
		return ErrOff
	}
	delete(d.files, name)
	return nil
}

type file struct {
	d    *Disk
	c    *content
	name string
}

func (f *file) ReadAt(b []byte, at int64) (int, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if f.c.unreadable {
		return 0, &fs.PathError{Op: "read", Path: f.name, Err: syscall.EIO}
	}
	if at >= int64(len(f.c.data)) {
		return 0, io.EOF
	}
	n := copy(b, f.c.data[at:])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

func (f *file) WriteAt(b []byte, at int64) (int, error) {
	defer f.d.changing()
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if f.d.dead {
		return 0, ErrOff
	}
	if at+int64(len(b)) > int64(len(f.c.data)) {
		return 0, errors.New("write beyond the end of the file")
	}
	copy(f.c.data[at:], b)
	f.c.dirty = append(f.c.dirty, [2]int{int(at), int(at) + len(b)})
	return len(b), nil
}

func (f *file) Sync() error {
	f.d.changing()
	defer f.d.changing()
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if f.d.dead {
		return ErrOff
	}
	if f.d.FailSync != nil {
		if err := f.d.FailSync(); err != nil {
			f.c.dirty = nil // the kernel forgets it, though it is still in the page cache
			return err
		}
	}
	for _, w := range f.c.dirty {
		copy(f.c.durable[w[0]:w[1]], f.c.data[w[0]:w[1]])
	}
	f.c.dirty = nil
	return nil
}

func (f *file) Size() (int64, error) { return int64(len(f.c.data)), nil }
func (f *file) Close() error         { return nil }
