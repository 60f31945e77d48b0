package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// tailWait is how long Written.Wait waits for a sick disk.
const tailWait = 250 * time.Millisecond

// tail is the file that carries entries over a crash of the process. It is not synced: the streams are
// what survives the machine. Each line is a record with a part of a batch, under the header of that
// batch. So readers skip what the next run stores of a batch that this run has stored after all.
// Writer.mu guards the fields.
type tail struct {
	lines   []byte        // not written yet
	replace bool          // lines take the place of the file
	written chan struct{} // closed when lines are written; nil if no write is due
	size    int           // of the file after that write
	running bool
	began   time.Time // of the write in progress, or zero
}

func (w *Writer) tailFile() string { return filepath.Join(w.store.opts.Dir, w.opts.Name+".tail") }

// Written is closed when an entry would survive a crash of the process. It is nil if there is nothing
// to wait for, because the disk is sick or the buffer is full.
type Written <-chan struct{}

// Wait waits briefly for c.
func (c Written) Wait() {
	if c != nil {
		tasks.SleepUnless(c, tailWait)
	}
}

// AddLasting is Add for a patient Writer, which also writes the entry to its tail.
func (w *Writer) AddLasting(tenant string, now time.Time, entry []byte) (written Written) {
	w.Add(tenant, now, func(b *Batch) {
		b.Entries = append(b.Entries, entry...)
		if w.tail.size > 4*w.opts.Buffer {
			return
		}
		w.extendTail(b, now, entry, 1)
		if w.wakeTail() && (w.tail.began.IsZero() || time.Since(w.tail.began) < tailWait) {
			written = w.tail.written
		}
	})
	return written
}

// extendTail adds a line for entries of b. mu is held.
func (w *Writer) extendTail(b *Batch, last time.Time, entries []byte, count uint64) {
	h := w.header()
	h.Seq, h.Time = b.seq, last
	line, _ := json.Marshal(record{Stream: b.stream, Header: h.line(), Entries: entries, Count: count}) // no field can fail
	// The line break comes first, to end a line that a crash has torn.
	w.tail.lines = append(append(w.tail.lines, '\n'), line...)
	w.tail.size += 1 + len(line)
}

// trimTail reduces the file to the batches that still wait, if all others are stored. mu is held.
func (w *Writer) trimTail() {
	if w.tail.size == 0 || len(w.sealed) > 0 {
		return
	}
	w.tail.lines, w.tail.size, w.tail.replace = nil, 0, true
	for _, l := range w.waiting.streamBacklogs {
		for _, b := range l.batches {
			w.extendTail(b, b.last, b.Entries, b.count)
		}
	}
	w.wakeTail()
}

// wakeTail asks for a write, and returns false if the node is closing. mu is held.
func (w *Writer) wakeTail() bool {
	if w.tail.written == nil {
		w.tail.written = make(chan struct{})
	}
	w.tail.running = w.tail.running || w.store.opts.Tasks.Spawn(w.runTail)
	return w.tail.running
}

// runTail writes until no write is due.
func (w *Writer) runTail() {
	for {
		w.mu.Lock()
		due := w.tail
		w.tail = tail{size: due.size}
		if due.written == nil {
			w.mu.Unlock()
			return
		}
		w.tail.running, w.tail.began = true, time.Now()
		w.mu.Unlock()
		_ = due.writeTo(w.tailFile()) // after a failure, only the streams get the entries
		close(due.written)
	}
}

func (t *tail) writeTo(name string) error {
	if len(t.lines) == 0 {
		return os.Remove(name)
	}
	if t.replace {
		if err := os.WriteFile(name+".tmp", t.lines, 0o600); err != nil {
			return err
		}
		return os.Rename(name+".tmp", name)
	}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(t.lines)
	return errors.Join(err, f.Close())
}

// batchID identifies a batch among those of one Writer and its predecessors.
type batchID struct {
	start int64
	seq   uint64
}

func (r *record) id() batchID {
	var h header
	_ = json.Unmarshal(r.Header, &h) // readers report a damaged one
	return batchID{h.Start.UnixNano(), h.Seq}
}

// loadTail takes over the batches of the node's previous runs that the spool lacks.
func (w *Writer) loadTail() {
	data, _ := w.store.ReadLeftover(w.tailFile()) // usually there is none
	w.tail.size = len(data)
	spooled, joined := map[batchID]bool{}, map[batchID]*record{}
	for _, r := range w.sealed {
		spooled[r.id()] = true
	}
	for line := range bytes.Lines(data) {
		part := new(record)
		if json.Unmarshal(line, part) != nil || part.Stream == "" {
			continue
		}
		id := part.id()
		if r := joined[id]; r != nil {
			r.Header, r.Entries, r.Count = part.Header, append(r.Entries, part.Entries...), r.Count+part.Count
		} else if !spooled[id] {
			joined[id] = part
			w.sealed = append(w.sealed, part)
		}
	}
}
