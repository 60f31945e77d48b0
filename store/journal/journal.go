package journal

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/syserr"
)

// Errors of a Journal.
var (
	// ErrDamaged reports that durable data were lost.
	ErrDamaged = errors.New("journal is damaged")
	// ErrBroken is returned for all writes once the journal has given up one of them, as it does
	// when the node stops while the disk fails.
	ErrBroken = errors.New("journal is no longer writable, and the node must be restarted")
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("journal is closed")
	// ErrTooLarge is returned for an entry longer than half of Options.FileSize.
	ErrTooLarge = errors.New("entry is too large for the journal")
)

// Options configure a Journal. The zero value of each field but Disk means its default.
type Options struct {
	Disk Disk
	// FileSize is the length of a full-size file in bytes: 4 KiB to 1 GiB, default 64 MiB.
	FileSize int64
	// Sizes returns the length of the first file, and the length up to which later ones grow. While
	// it is nil or returns zeros, all files have the full size, which release 0.6 insists on. It must
	// not block.
	Sizes func() (first, largest int64)
	// Cache is how many bytes of each log's newest entries stay in memory, default 4 MiB. Followers
	// that keep up are served from it.
	Cache int64
	// Quiet says that few writes are expected. A first file of FileSize is then only allocated, as the
	// reserve always is: filling a large file delays all syncs on its disk.
	Quiet bool
	// Unfilled leaves the files after the first write only allocated, as large writes do. Tests set
	// it, so that power cuts meet both kinds of file.
	Unfilled bool
	// LastRun is what Journal.Run returned last, 0 if there has been no journal. A journal that has
	// not seen that run is Lost.
	LastRun uint64
	// BeforeCut is called with the name of each file that Open replaces or removes because of
	// damage. Its error fails Open, and the file stays.
	BeforeCut func(name string) error
	// Logger is slog.Default() by default.
	Logger *slog.Logger
}

func (o *Options) setDefaults() error {
	o.FileSize = cmp.Or(o.FileSize, 64<<20)
	o.Cache = cmp.Or(o.Cache, 4<<20)
	if o.BeforeCut == nil {
		o.BeforeCut = func(string) error { return nil }
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
	if o.Disk == nil || o.FileSize < 4<<10 || o.FileSize > 1<<30 || o.Cache < 0 {
		return errors.New("invalid options")
	}
	return nil
}

// Journal holds the Raft logs of a node.
type Journal struct {
	opt   Options
	codec codec
	run   uint64
	loss  Loss
	wake  chan struct{} // capacity 1
	owes  chan struct{} // capacity 1: owed asks for a larger reserve
	calls chan func(*writer)
	stop  chan struct{}
	ended chan struct{} // closed by the writer, after err was set
	err   error

	mu     sync.Mutex // guards jobs, logs and closed; never held while locking a Log
	jobs   []*job
	logs   map[uint64]*Log
	closed bool

	writes  atomic.Int64 // each with a sync
	trouble atomic.Pointer[error]
	writing atomic.Int64  // clock.Steady at the start of the current write or sync, or 0
	leaving chan struct{} // closed by StopWaiting
	left    sync.Once
	begun   atomic.Int64 // bytes of the files put into use, including those found by Open
	reserve atomic.Int32 // free files that are held back; see KeepReserve
	owed    atomic.Int64 // sum of Log.owed
}

// stuckTime is how long a write may take before the disk counts as hung.
const stuckTime = 5 * time.Second

// errStuck is what Trouble returns for a hung disk.
var errStuck = fmt.Errorf("the disk of the quorum queues has not answered for %v", stuckTime)

// Trouble returns the error that keeps the journal from writing, or nil. It wraps ErrBroken if only
// a restart helps.
func (j *Journal) Trouble() error {
	if err := j.trouble.Load(); err != nil {
		return *err
	}
	if j.Stalled() > stuckTime {
		return errStuck
	}
	return nil
}

// Writes returns the number of synced writes so far.
func (j *Journal) Writes() int64 { return j.writes.Load() }

// Stalled returns for how long the current write has been waiting for a disk that hangs or fails,
// or 0. Waiting for room on a full disk does not count.
func (j *Journal) Stalled() time.Duration {
	since := j.writing.Load()
	if err := j.trouble.Load(); since == 0 || err != nil && syserr.Is(*err, syscall.ENOSPC) {
		return 0
	}
	return time.Duration(clock.Steady(time.Now()) - since)
}

// StopWaiting makes writes fail instead of waiting for a full or failing disk. Call it when shutdown
// begins.
func (j *Journal) StopWaiting() { j.left.Do(func() { close(j.leaving) }) }

// Open opens the journal on opt.Disk, and makes a new one if there are no files. It cuts a damaged
// journal back to its intact beginning, so the caller must look at [Journal.Loss]. A file that
// cannot be read fails it, and it may then be repeated.
func Open(opt Options) (*Journal, error) {
	if err := opt.setDefaults(); err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	j := &Journal{opt: opt, wake: make(chan struct{}, 1), stop: make(chan struct{}), ended: make(chan struct{}), leaving: make(chan struct{}),
		owes: make(chan struct{}, 1), calls: make(chan func(*writer)), logs: map[uint64]*Log{}}
	v, err := readWitness(&opt)
	if err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	w, err := recoverFiles(j, v)
	if errors.Is(err, ErrDamaged) {
		opt.Logger.Error("the journal is damaged", "error", err)
		if err = salvage(&opt, &v); err == nil {
			w, err = recoverFiles(j, v)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	go w.run()
	return j, nil
}

// Close writes the pending changes and closes the files. The logs must not be read afterwards.
func (j *Journal) Close() error {
	j.mu.Lock()
	if !j.closed {
		j.closed = true
		close(j.stop)
	}
	j.mu.Unlock()
	<-j.ended
	return j.err
}

// Log returns the log of a group, and creates an empty one if needed.
func (j *Journal) Log(group uint64) *Log {
	j.mu.Lock()
	defer j.mu.Unlock()
	l := j.logs[group]
	if l == nil {
		l = &Log{j: j, group: group, states: map[string][]byte{}}
		j.logs[group] = l
	}
	return l
}

// Groups returns the IDs of the groups that have a Log.
func (j *Journal) Groups() (list []uint64) {
	for _, l := range j.all() {
		list = append(list, l.group)
	}
	return list
}

// Drop deletes the entries and StableStore values of a group. Its Log must no longer be in use.
func (j *Journal) Drop(group uint64) error {
	return j.submit(&job{kind: kindDrop, log: j.Log(group)})
}

// forget removes a log that was dropped.
func (j *Journal) forget(l *Log) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.logs, l.group)
}

func (j *Journal) all() (list []*Log) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, l := range j.logs {
		list = append(list, l)
	}
	return list
}

// job is a pending change to one log. Jobs take effect in the order of submission.
type job struct {
	kind    kind
	log     *Log
	entries []*raft.Log   // kindEntry, kindCopy
	index   uint64        // kindHead, kindCut, kindMoved
	after   uint64        // kindCopy, kindMoved: the required value of Log.submitted
	states  []state       // kindStates
	done    chan struct{} // closed after err is set; nil if no caller waits
	err     error
	places  []place // locations of entries, set by the writer
}

// submit queues b and waits until it is durable.
func (j *Journal) submit(b *job) error {
	b.done = make(chan struct{})
	if err := j.push(b); err != nil {
		return err
	}
	<-b.done
	return b.err
}

// push queues b. A job without a waiter does not wake the writer; it joins the next write.
func (j *Journal) push(b *job) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return ErrClosed
	}
	if (b.kind == kindCopy || b.kind == kindMoved) && b.after != b.log.submitted {
		return ErrNotMoved
	}
	if b.kind.changesEntries() {
		b.log.submitted++
	}
	j.jobs = append(j.jobs, b)
	if b.done != nil {
		select {
		case j.wake <- struct{}{}:
		default:
		}
	}
	return nil
}

// call runs f on the writer, between two commits.
func (j *Journal) call(f func(*writer)) error {
	done := make(chan error, 1)
	select {
	case j.calls <- func(w *writer) {
		f(w)
		done <- w.failed
	}:
		return <-done
	case <-j.stop:
		return ErrClosed
	}
}

func (j *Journal) take() []*job {
	j.mu.Lock()
	defer j.mu.Unlock()
	jobs := j.jobs
	j.jobs = nil
	return jobs
}
