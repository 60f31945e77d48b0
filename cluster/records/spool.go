package records

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/tasks"
)

// spool is the file in which a patient Writer keeps its sealed records for the node's next run.
// Readers skip a record that both runs have stored.
type spool struct {
	mu   tasks.Mutex // taken before Writer.mu
	last *record     // in the file; nil if there is no file
}

func (w *Writer) spoolFile() string { return filepath.Join(w.store.opts.Dir, w.opts.Name+".pending") }

// save writes all entries that are not stored yet to the spool, and reports whether they can go on
// waiting there.
func (w *Writer) save() bool {
	w.spool.mu.Lock()
	defer w.spool.mu.Unlock()
	w.mu.Lock()
	for len(w.waiting.streamBacklogs) > 0 {
		w.seal()
	}
	list := slices.Clone(w.sealed)
	w.mu.Unlock()
	if len(list) == 0 || list[len(list)-1] == w.spool.last {
		return true
	}
	data, _ := json.Marshal(list) // no field can fail
	if err := durable.Replace(w.spoolFile(), data, 0o600); err != nil {
		w.store.opts.Logger.Warn("records that wait to be stored will not survive a restart", "error", err)
		return false
	}
	w.spool.last = list[len(list)-1]
	return len(data) < maxBatch
}

// forgetSaved deletes the spool if all its records are stored.
func (w *Writer) forgetSaved() {
	w.spool.mu.Lock()
	defer w.spool.mu.Unlock()
	w.mu.Lock()
	stored := len(w.sealed) == 0
	w.mu.Unlock()
	if stored && w.spool.last != nil && os.Remove(w.spoolFile()) == nil {
		w.spool.last = nil
	}
}

// ReadLeftover reads a file with records of the node's previous run. Only the start calls it.
func (s *Store) ReadLeftover(name string) ([]byte, error) {
	data, err := diskread.File(name)
	if diskread.OfDisk(err) {
		s.unread = err
	}
	return data, err
}

// Unread returns the error if the disk has failed a ReadLeftover. The node must then not start,
// because it would overwrite that file.
func (s *Store) Unread() error { return s.unread }

// load takes over the spool of the node's previous run.
func (w *Writer) load() {
	var list []*record
	data, err := w.store.ReadLeftover(w.spoolFile())
	if err == nil {
		err = json.Unmarshal(data, &list)
	}
	if err == nil && len(list) > 0 && !slices.Contains(list, nil) {
		w.sealed, w.spool.last = list, list[len(list)-1]
	} else if !errors.Is(err, fs.ErrNotExist) && !diskread.OfDisk(err) {
		w.store.opts.Logger.Warn("the last records of the previous run are lost", "file", w.spoolFile(), "error", err)
	}
}

// Resume begins to store what the node's previous run has left. The metadata must be open.
func (ws Writers) Resume() {
	for _, w := range ws {
		w.mu.Lock()
		if len(w.sealed) > 0 {
			w.wake()
		}
		w.mu.Unlock()
	}
}
