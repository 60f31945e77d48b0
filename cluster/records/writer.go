package records

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// batchLen is the size in bytes at which a batch is full.
	batchLen = 512 << 10
	// patience is how long a patient Writer waits for another one to create the group.
	patience = time.Minute
)

// WriterOptions configure a Writer.
type WriterOptions struct {
	Stream
	// Pause is how long entries are collected, unless they fill a batch.
	Pause time.Duration
	// Batches bounds the batches that wait.
	Batches int
	// Patient is for routine entries. They spare a short-lived cluster the cost of the Raft group.
	Patient bool
}

// Stats counts the entries of a node since its start.
type Stats struct {
	Enabled          bool
	Written, Dropped uint64
	Err              error // of the last attempt to write
}

// header precedes the entries of a stored batch, as a line of JSON.
type header struct {
	Node, Name string
	// Start and Seq identify the batch, which a retry may store twice. Start is when its Writer was
	// made.
	Start time.Time
	Seq   uint64
	// Time is that of the last entry. All earlier ones are in this batch or before it.
	Time      time.Time
	Restarted bool `json:",omitzero"`
	Loss      loss `json:",omitzero"`
}

// loss counts entries that found no room.
type loss struct {
	Count    uint64
	From, To time.Time
}

type batch struct {
	entries []byte
	count   uint64
	time    time.Time
	loss    loss // after its entries
}

// Writer collects small entries and stores them in batches. It never makes its caller wait for the
// stream: it drops what does not fit, and stores that it did. An idle Writer has no goroutine.
type Writer struct {
	store *Store
	opts  WriterOptions
	start time.Time
	hurry chan struct{} // ends a pause

	mu          sync.Mutex // guards the rest
	waiting     []batch    // the last one is open
	begun, sent uint64     // batches
	failures    uint64
	running     bool
	restarted   bool // for the next header
	stats       Stats
	progress    tasks.Broadcast
}

// NewWriter returns a Writer. A node has at most one for each stream.
func (s *Store) NewWriter(o WriterOptions) *Writer {
	return &Writer{store: s, opts: o, start: time.Now(), hurry: make(chan struct{}, 1)}
}

// Add calls encode to append one entry to a batch, which is empty if it is new. Calls of encode do
// not overlap.
func (w *Writer) Add(now time.Time, encode func(batch []byte) []byte) {
	if w.store.Allowed() != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if b := w.open(); b != nil {
		b.entries, b.count, b.time = encode(b.entries), b.count+1, now
		return
	}
	l := &w.waiting[len(w.waiting)-1].loss
	if l.Count == 0 {
		l.From = now
	}
	l.Count, l.To = l.Count+1, now
	w.stats.Dropped++
}

// Restarted stores that the last entries of the node's previous run may be missing.
func (w *Writer) Restarted() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.restarted = true
	w.open()
}

// open returns a batch with room, or nil. mu is held.
func (w *Writer) open() *batch {
	n := len(w.waiting)
	switch {
	case n > 0 && len(w.waiting[n-1].entries) < batchLen:
		return &w.waiting[n-1]
	case n == w.opts.Batches:
		return nil
	case n > 0:
		tasks.Signal(w.hurry)
	}
	w.waiting = append(w.waiting, batch{time: w.start})
	w.begun++
	w.running = w.running || w.store.opts.Tasks.Spawn(w.run)
	return &w.waiting[n]
}

// run stores batches until none waits.
func (w *Writer) run() {
	ctx := w.store.opts.Tasks.Staying()
	for more := true; more && ctx.Err() == nil; {
		hurried := w.pause(ctx, w.opts.Pause)
		for began := time.Now(); !hurried && w.holdsBack() && time.Since(began) < patience; {
			hurried = w.pause(ctx, time.Second)
		}
		data, count := w.take()
		for backoff := new(tasks.Backoff); ctx.Err() == nil; w.pause(ctx, backoff.Next()) {
			err := w.store.Append(ctx, w.opts.Stream, data)
			if more = w.note(count, err); err == nil {
				break
			}
		}
	}
}

func (w *Writer) holdsBack() bool { return w.opts.Patient && w.store.opts.State().RecordGroup() == nil }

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

// take removes the oldest batch, and returns it with its header.
func (w *Writer) take() (data []byte, count uint64) {
	o := &w.store.opts
	w.mu.Lock()
	b := w.waiting[0]
	h := header{Node: o.NodeID, Name: o.NodeName, Start: w.start, Seq: w.sent + 1, Time: b.time, Restarted: w.restarted, Loss: b.loss}
	w.waiting[0], w.restarted = batch{}, false
	if w.waiting = w.waiting[1:]; len(w.waiting) > 1 {
		tasks.Signal(w.hurry)
	}
	w.mu.Unlock()
	data, _ = json.Marshal(h) // no field can fail
	return append(append(data, '\n'), b.entries...), b.count
}

// note counts an attempt to store a batch, and reports whether run must go on.
func (w *Writer) note(count uint64, err error) (more bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.progress.Wake()
	if w.stats.Err = err; err != nil {
		w.failures++
		return true
	}
	w.sent++
	w.stats.Written += count
	w.running = len(w.waiting) > 0
	return w.running
}

// flush waits until the entries so far are stored, or an attempt fails.
func (w *Writer) flush(ctx context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for target, failures := w.begun, w.failures; w.sent < target; {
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

// Finish is Flush for a node that stops. It creates no group for patient Writers.
func (ws Writers) Finish(ctx context.Context) {
	for range 2 { // the first round may create the group
		if slices.DeleteFunc(slices.Clone(ws), (*Writer).holdsBack).Flush(ctx) != nil {
			return
		}
	}
}

// Stats sums the stats of the Writers.
func (ws Writers) Stats() Stats {
	sum := Stats{Enabled: len(ws) > 0 && ws[0].store.Allowed() == nil}
	for _, w := range ws {
		w.mu.Lock()
		sum.Written, sum.Dropped = sum.Written+w.stats.Written, sum.Dropped+w.stats.Dropped
		if w.stats.Err != nil {
			sum.Err = w.stats.Err
		}
		w.mu.Unlock()
	}
	return sum
}
