package testcluster

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/segment"
)

const (
	// syncTime is what a healthy disk takes, so that a fault can fall between a write and its sync.
	syncTime = 200 * time.Microsecond
	// sector is what a disk writes whole or not at all.
	sector = 512
)

// disk is the speed and the page cache of a node's disk. The files are real.
type disk struct {
	mu         sync.Mutex
	delay      time.Duration
	changed    chan struct{} // closed when delay changes; may be nil
	boots      uint64
	seed       uint64                                 // of what power cuts undo
	unreadable atomic.Pointer[func(name string) bool] // see Node.FailReads
	free       *int64                                 // nil unless the disk is filled
	// durable has the synced content of each sector that was written since, by the file's path in
	// the data directory and by position.
	durable map[string]map[int64][]byte

	logs       map[string]syncedLog // of the store, by the same paths
	keysSynced time.Time
}

func (d *disk) setDelay(delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.changed != nil {
		close(d.changed)
	}
	d.delay, d.changed = delay, make(chan struct{})
}

func (d *disk) setFree(free *int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.free = free
}

// HealthyRoom is the most that the disk of a node inside Run has free. The real one may have
// less. A test with a process of its own may lower it, so that other programs do not affect the run.
var HealthyRoom int64 = math.MaxInt64

// FreeBytes implements machine.Simulator. A killed process has room, so that it can end.
func (p *process) FreeBytes() int64 {
	d := &p.n.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.free == nil || !p.alive() {
		return HealthyRoom
	}
	return min(*d.free, HealthyRoom)
}

// failsRead is for diskread.Inject. A killed process can read, so that it can end.
func (p *process) failsRead(r diskread.Read) bool {
	fails := p.n.disk.unreadable.Load()
	return fails != nil && p.alive() && (*fails == nil || (*fails)(r.Name))
}

// await waits for one write, or until exited is closed.
func (d *disk) await(exited <-chan struct{}) {
	time.Sleep(syncTime)
	for began := time.Now(); ; {
		d.mu.Lock()
		left, changed := d.delay-time.Since(began), d.changed
		d.mu.Unlock()
		if left <= 0 {
			return
		}
		select {
		case <-time.After(left):
		case <-changed:
		case <-exited:
			return
		}
	}
}

// reboot undoes all unsynced sectors of some files, and a random half of those of the others.
func (d *disk) reboot(dir string) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name := range d.logs {
		err = errors.Join(err, d.noteUnsyncedLog(dir, name))
	}
	clear(d.logs)
	d.boots++
	rng := rand.New(rand.NewPCG(d.seed, d.boots))
	for _, name := range slices.Sorted(maps.Keys(d.durable)) {
		f, openErr := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY, 0)
		if errors.Is(openErr, fs.ErrNotExist) {
			continue
		} else if openErr != nil {
			return openErr
		}
		sectors, all := d.durable[name], rng.IntN(2) == 0
		for _, at := range slices.Sorted(maps.Keys(sectors)) {
			if all || rng.IntN(2) == 0 {
				_, writeErr := f.WriteAt(sectors[at], at)
				err = errors.Join(err, writeErr)
			}
		}
		err = errors.Join(err, f.Close())
	}
	clear(d.durable)
	return err
}

// cached tracks the unsynced writes of a process to one file.
type cached struct {
	p    *process
	name string
}

func (p *process) cached(path string) cached {
	return cached{p, strings.TrimPrefix(path, p.cfg.DataDir)}
}

type readerWriterAt interface {
	io.ReaderAt
	io.WriterAt
}

func (c cached) write(f readerWriterAt, b []byte, at int64) (int, error) {
	from := at / sector * sector
	old := make([]byte, (at+int64(len(b))+sector-1)/sector*sector-from)
	if err := c.readOld(f, old, from); err != nil && err != io.EOF {
		return 0, err
	}
	c.change(func(files map[string]map[int64][]byte) {
		if files[c.name] == nil {
			files[c.name] = map[int64][]byte{}
		}
		for sectors := files[c.name]; len(old) > 0; from, old = from+sector, old[sector:] {
			if sectors[from] == nil {
				sectors[from] = old[:sector]
			}
		}
	})
	return f.WriteAt(b, at)
}

// readOld reads what a write is about to replace. Node.FailReads does not concern that.
func (c cached) readOld(f io.ReaderAt, b []byte, at int64) error {
	if _, err := f.ReadAt(b, at); !diskread.Failed(err) {
		return err
	}
	raw, err := os.Open(filepath.Join(c.p.cfg.DataDir, c.name))
	if err != nil {
		return err
	}
	defer raw.Close()
	_, err = raw.ReadAt(b, at)
	return err
}

func (c cached) sync() error {
	c.p.AwaitDisk()
	c.forget()
	return nil
}

func (c cached) forget() {
	c.change(func(files map[string]map[int64][]byte) { delete(files, c.name) })
}

func (c cached) change(f func(map[string]map[int64][]byte)) {
	d := &c.p.n.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if c.p.alive() {
		f(d.durable)
	}
}

var _ groups.Disks = (*process)(nil)

// Journal implements groups.Disks.
func (p *process) Journal(dir string, d journal.Disk) journal.Disk { return journalDisk{d, p, dir} }

// Segments implements groups.Disks.
func (p *process) Segments(d segment.Disk) segment.Disk { return segmentDisk{d, p} }

type journalDisk struct {
	journal.Disk
	p   *process
	dir string
}

func (d journalDisk) Boot() uint64 {
	d.p.n.disk.mu.Lock()
	defer d.p.n.disk.mu.Unlock()
	return 1 + d.p.n.disk.boots
}

func (d journalDisk) Open(name string) (journal.File, error) {
	f, err := d.Disk.Open(name)
	if err != nil {
		return nil, err
	}
	return journalFile{f, d.p.cached(filepath.Join(d.dir, name))}, nil
}

// Create leaves a hole for the zeros, which is cheaper to write and to copy.
func (d journalDisk) Create(name string, head []byte, size int64) (journal.File, error) {
	path := filepath.Join(d.dir, name)
	if size > max(sector, d.p.FreeBytes()) {
		return nil, &fs.PathError{Op: "create", Path: path, Err: syscall.ENOSPC}
	}
	d.p.cached(path).forget()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o750), os.WriteFile(path+".new", head, 0o640),
		os.Truncate(path+".new", size), os.Rename(path+".new", path)); err != nil {
		return nil, err
	}
	return d.Open(name)
}

type journalFile struct {
	journal.File
	cached
}

func (f journalFile) WriteAt(b []byte, at int64) (int, error) { return f.write(f.File, b, at) }
func (f journalFile) Sync() error                             { return f.sync() }

type segmentDisk struct {
	segment.Disk
	p *process
}

func (d segmentDisk) Free() int64 { return min(d.Disk.Free(), d.p.FreeBytes()) }

func (d segmentDisk) Open(name string, create bool) (segment.File, error) {
	c := d.p.cached(d.Path(name))
	f, err := d.Disk.Open(name, false)
	if create && errors.Is(err, fs.ErrNotExist) {
		c.forget() // a deleted file may have had the name
		f, err = d.Disk.Open(name, true)
	}
	if err != nil {
		return nil, err
	}
	return segmentFile{f, c}, nil
}

type segmentFile struct {
	segment.File
	cached
}

func (f segmentFile) WriteAt(b []byte, at int64) (int, error) {
	if int64(len(b)) > f.p.FreeBytes() {
		return 0, &fs.PathError{Op: "write", Path: f.name, Err: syscall.ENOSPC}
	}
	return f.write(f.File, b, at)
}

func (f segmentFile) Sync() error { return f.sync() }
