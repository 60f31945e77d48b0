package meta

import (
	"crypto/rand"
	"errors"
	"os"
	"sync/atomic"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/durable"
)

// tail is a write-ahead log for the newest entries of a logStore. A commit of bbolt writes several
// scattered pages and waits for two syncs in turn. An append to the tail writes one page and waits
// for one sync. A fold moves the entries to the database in one commit: when the file is full, before
// any other change of entries, and when the log is opened or closed.
//
// The database names the valid generation of the file under tailKey. A fold changes that only after
// it has stored the entries, so a crash in between leaves the same entries in both. Without a
// generation the file means nothing, and with one a missing file is damage.
//
// logStore.mu guards all fields. Readers load entries without it, before they look at the database.
type tail struct {
	allowed func() bool // no older release will read the log; nil for never
	file    *os.File    // nil until the first append
	used    int         // bytes; tailLen if a fold must precede the next write
	entries atomic.Pointer[[]*raft.Log]
}

const (
	tailKey = "Tail"
	// tailAfter is how many commands make a tail worth the snapshot that it needs; see fsm.barsOlder.
	tailAfter = 100
	// maxTailWrite keeps out the batches that would cause more syncs by folds than they save.
	maxTailWrite = tailLen / 8
)

// list returns the entries, which are consecutive and read-only.
func (t *tail) list() []*raft.Log {
	if p := t.entries.Load(); p != nil {
		return *p
	}
	return nil
}

// first returns the lowest index, or 0.
func (t *tail) first() uint64 {
	if list := t.list(); len(list) > 0 {
		return list[0].Index
	}
	return 0
}

func (t *tail) get(index uint64, to *raft.Log) bool {
	list := t.list()
	if len(list) == 0 || index-list[0].Index >= uint64(len(list)) {
		return false
	}
	*to = *list[index-list[0].Index]
	to.Extensions = nil
	return true
}

// drop forgets the entries and closes the file.
func (t *tail) drop() {
	if t.file != nil {
		_ = t.file.Close() // every write was synced
	}
	t.file, t.used = nil, 0
	t.entries.Store(nil)
}

// tailPayload returns the encoding of logs, or nil if they must go to the database.
func (s *logStore) tailPayload(logs []*raft.Log) (payload []byte) {
	if len(logs) == 0 || s.tail.allowed == nil || !s.tail.allowed() {
		return nil
	}
	size := 0
	for i, l := range logs {
		if size += len(l.Data); size > maxTailWrite || l.Index != s.last+1+uint64(i) {
			return nil
		}
	}
	if err := codec.NewEncoderBytes(&payload, msgpack).Encode(logs); err != nil || len(payload) > maxTailWrite {
		return nil
	}
	return payload
}

// append durably stores sealed entries, in the tail if possible. mu is held.
func (s *logStore) append(logs []*raft.Log) error {
	t, payload := &s.tail, s.tailPayload(logs)
	if payload != nil && t.file == nil && t.used == 0 {
		_ = s.retrier.run(false, func() error { // for Stalled
			if f, err := createTail(tailPath(s.path)); err == nil {
				t.file, t.used = f, tailLen // it needs a generation
			}
			return nil // without space or a file descriptor, the database may still work
		})
	}
	direct := payload == nil || t.file == nil
	if direct || t.used+writeLen(len(payload)) > tailLen {
		if err := s.fold(); err != nil {
			return err
		}
	}
	if direct {
		return s.commitLogs(logs)
	}
	b := sectors(s.stable[tailKey], t.used, payload)
	err := s.retrier.run(false, func() error { // both, because a failed sync may drop the pages
		if _, err := t.file.WriteAt(b, int64(t.used)); err != nil {
			return err
		}
		return durable.SyncData(t.file)
	})
	if err != nil {
		t.used = tailLen // no other write may mix with the sectors of this one
		return err
	}
	t.used, s.last = t.used+len(b), logs[len(logs)-1].Index
	t.entries.Store(new(append(t.list(), logs...)))
	return nil
}

// fold empties the tail into the database. It begins a new generation if the file is open. mu is held.
func (s *logStore) fold() error {
	t := &s.tail
	if t.used == 0 {
		return nil
	}
	t.used = tailLen // after a failure it is unknown which generation counts
	if list := t.list(); len(list) > 0 {
		if err := s.commitLogs(list); err != nil {
			return err
		}
		t.entries.Store(nil)
	}
	generation := []byte{}
	if t.file != nil {
		generation = make([]byte, generationLen)
		_, _ = rand.Read(generation) // never fails
	}
	if err := s.set([]byte(tailKey), generation); err != nil {
		return err
	}
	t.used = 0
	return nil
}

// resumeTail takes over the entries that a crash has left in the tail. The last ones may be only in
// the page cache. If the disk is too full for a fold, they are synced where they are.
func (s *logStore) resumeTail(entries []*raft.Log) error {
	if len(s.stable[tailKey]) == 0 {
		return nil
	}
	s.tail.entries.Store(&entries)
	if s.tail.used = tailLen; s.fold() == nil {
		return nil
	}
	f, err := os.OpenFile(tailPath(s.path), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// closeTail leaves the whole log in the database. If that fails, the next start reads the tail. mu is
// held.
func (s *logStore) closeTail() {
	t := &s.tail
	if t.file == nil {
		return
	}
	_ = t.file.Close() // every write was synced
	if t.file, t.used = nil, tailLen; s.damage.Load() == nil && s.fold() == nil {
		_ = os.Remove(tailPath(s.path)) // it means nothing now
	}
}
