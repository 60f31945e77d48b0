package records

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// patience is how long a patient Writer waits for another one to create the group.
const patience = time.Minute

// WriterOptions configure a Writer.
type WriterOptions struct {
	// Stream has the limits of all tenants together.
	Stream
	// Pause is how long entries are collected, unless they fill a batch.
	Pause time.Duration
	// Buffer bounds the bytes that wait.
	Buffer int
	// Patient spares a short-lived cluster the cost of the Raft group, until Insist is called. The
	// entries wait in a file meanwhile, as do those that a stopping node cannot store.
	Patient bool
	// Tenants, if set, returns all tenants that exist. The shares of others are deleted.
	Tenants func(*meta.State) []string
}

// Stats counts the entries of a node since its start.
type Stats struct {
	Enabled          bool
	Written, Dropped uint64
	Err              error // of the last attempt to write
}

// Writer collects small entries and stores them in batches. It never makes its caller wait for the
// stream: it drops what does not fit, and stores that it did. An idle Writer has no goroutine.
type Writer struct {
	store  *Store
	opts   WriterOptions
	start  time.Time
	hurry  chan struct{} // ends a pause
	urgent atomic.Bool   // see Insist
	spool  spool

	// run owns these: the time of the last call of balance, and the bytes stored since.
	balanced   time.Time
	unbalanced int64

	mu       sync.Mutex // guards the rest
	waiting  backlog
	sealed   []*record // taken from waiting and not stored yet, oldest first
	tail     tail
	failures uint64
	running  bool
	stats    Stats
	progress tasks.Broadcast
}

// NewWriter returns a Writer. A node has at most one for each stream.
func (s *Store) NewWriter(o WriterOptions) *Writer {
	w := &Writer{store: s, opts: o, start: time.Now(), hurry: make(chan struct{}, 1)}
	// A stream is trimmed by whole batches, so they must be small beside a share.
	w.waiting = backlog{limit: o.Buffer, batchLen: int(min(max(o.MaxBytes/maxShares, maxBatch/8), maxBatch)), streamOf: w.streamOf}
	if o.Patient {
		w.load()
		w.loadTail()
	}
	return w
}

// Add calls encode to append one entry to a batch. The entry counts for the share of tenant, or for
// the common one if that is empty. encode runs with mu held.
func (w *Writer) Add(tenant string, now time.Time, encode func(*Batch)) {
	if w.store.Allowed() != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if filled := w.waiting.add(tenant, now, encode); filled {
		tasks.Signal(w.hurry)
	}
	w.wake()
}

// Insist ends the patience of w.
func (w *Writer) Insist() { w.urgent.Store(true) }

// Restarted stores that the last entries of the node's previous run may be missing.
func (w *Writer) Restarted() {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.waiting.forTenant("")
	l.restarted = true
	w.waiting.open(l, w.start)
	w.wake()
}

// Removed stores that the last entries of a node that has left the cluster may be missing. The note
// is an empty batch in that node's name, without a time, for the case that it has stored none itself.
func (w *Writer) Removed(id, name string) {
	if id == w.store.opts.NodeID || w.store.Allowed() != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sealed = append(w.sealed, &record{Stream: w.opts.Name, Header: header{Node: id, Name: name, Seq: 1}.line()})
	w.wake()
}

// wake starts run unless it is running. mu is held.
func (w *Writer) wake() { w.running = w.running || w.store.opts.Tasks.Spawn(w.run) }

// run stores batches until none waits. In each round, every share stores one.
func (w *Writer) run() {
	ctx := w.store.opts.Tasks.Staying()
	for more := true; more && ctx.Err() == nil; {
		hurried := w.pause(ctx, w.opts.Pause)
		for began := time.Now(); !hurried && w.holdsBack() && time.Since(began) < patience && w.save(); {
			hurried = w.pause(ctx, time.Second)
		}
		w.mu.Lock()
		w.seal()
		w.mu.Unlock()
		for backoff := new(tasks.Backoff); ctx.Err() == nil && w.send(ctx) != nil; {
			w.pause(ctx, backoff.Next())
		}
		w.forgetSaved()
		w.balanceIfDue(ctx)
		w.mu.Lock()
		w.trimTail()
		more = len(w.waiting.streamBacklogs)+len(w.sealed) > 0
		w.running = more
		w.mu.Unlock()
	}
}

func (w *Writer) holdsBack() bool {
	return w.opts.Patient && !w.urgent.Load() && w.store.opts.State().RecordGroup() == nil
}

// pause waits for d, and reports whether something ended the wait early.
func (w *Writer) pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return false
	case <-w.hurry:
	case <-ctx.Done():
	}
	return true
}

// header returns what the headers of all batches of w have in common.
func (w *Writer) header() header {
	return header{Node: w.store.opts.NodeID, Name: w.store.opts.NodeName, Start: w.start}
}

// seal moves the oldest batch of each share to sealed. mu is held.
func (w *Writer) seal() {
	taken, behind := w.waiting.take(w.header())
	if w.sealed = append(w.sealed, taken...); behind {
		tasks.Signal(w.hurry)
	}
}

// send tries to store the sealed records: those of one stream in order, and all streams at once.
func (w *Writer) send(ctx context.Context) (failure error) {
	byStream := map[string][]*record{}
	w.mu.Lock()
	for _, r := range w.sealed {
		byStream[r.Stream] = append(byStream[r.Stream], r)
	}
	w.mu.Unlock()
	// The common share goes first, so that no entry of a run is stored without the note of its restart.
	failure = w.sendInOrder(ctx, byStream[w.opts.Name])
	if delete(byStream, w.opts.Name); failure != nil {
		clear(byStream)
	}
	results := make(chan error, len(byStream))
	for _, list := range byStream {
		go func() { results <- w.sendInOrder(ctx, list) }()
	}
	for range byStream {
		failure = cmp.Or(failure, <-results)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sealed = slices.DeleteFunc(w.sealed, func(r *record) bool {
		if r.stored {
			w.stats.Written += r.Count
			w.unbalanced += int64(len(r.Header) + len(r.Entries))
		}
		return r.stored
	})
	if w.stats.Err = failure; failure != nil {
		w.failures++
	}
	w.progress.Wake()
	return failure
}

func (w *Writer) sendInOrder(ctx context.Context, list []*record) error {
	for _, r := range list {
		if err := w.store.Append(ctx, w.opts.named(r.Stream), r.Header, r.Entries); err != nil {
			return err
		}
		r.stored = true
	}
	return nil
}

// flush waits until the entries so far are stored, or an attempt fails.
func (w *Writer) flush(ctx context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	target, failures := w.waiting.begun, w.failures
	for w.waiting.holds(target) || slices.ContainsFunc(w.sealed, func(r *record) bool { return r.seq <= target }) {
		if w.failures != failures && w.stats.Err != nil {
			return w.stats.Err
		}
		tasks.Signal(w.hurry)
		next := w.progress.Next()
		w.mu.Unlock()
		woken := tasks.Await(next, ctx.Done())
		w.mu.Lock()
		if !woken {
			return ErrSlow
		}
	}
	return nil
}

// Writers are the Writers of one kind of record.
type Writers []*Writer

// Flush waits until the entries so far are stored, or an attempt fails.
func (ws Writers) Flush(ctx context.Context) error {
	for _, w := range ws { // so that they work at the same time
		w.mu.Lock()
		if w.running {
			tasks.Signal(w.hurry)
		}
		w.mu.Unlock()
	}
	for _, w := range ws {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Finish is Flush for a node that stops. Patient Writers create no group, and save what is left.
func (ws Writers) Finish(ctx context.Context) {
	for range 2 { // the first round may create the group
		if slices.DeleteFunc(slices.Clone(ws), (*Writer).holdsBack).Flush(ctx) != nil {
			break
		}
	}
	for _, w := range ws {
		if w.opts.Patient {
			w.save()
		}
	}
}

// Stats sums the stats of the Writers.
func (ws Writers) Stats() Stats {
	sum := Stats{Enabled: len(ws) > 0 && ws[0].store.Allowed() == nil}
	for _, w := range ws {
		w.mu.Lock()
		sum.Written, sum.Dropped = sum.Written+w.stats.Written, sum.Dropped+w.waiting.dropped
		if w.stats.Err != nil {
			sum.Err = w.stats.Err
		}
		w.mu.Unlock()
	}
	return sum
}
