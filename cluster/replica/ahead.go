package replica

import (
	"math"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/store/journal"
)

// sendAhead lets a leader send entries while its own disk writes them, so that a commit takes the
// time of one sync instead of two. Raft assumes that the entries are stored, and counts the leader
// towards the majority. Three gates keep that assumption from having any effect until the write
// ends:
//
//   - The member applies no such entry (member.ApplyBatch).
//   - Followers are not told that it is committed (bounded).
//   - The member answers no request of another member (Group.admit).
//
// At most one write is in flight. If it fails, the gates stay shut until the node restarts.
type sendAhead struct {
	write atomic.Pointer[aheadWrite] // nil if everything is durable
}

type aheadWrite struct {
	entries []raft.Log
	journal.Pending
}

// store starts writing entries. The previous write must have ended.
func (a *sendAhead) store(log *journal.Log, entries []*raft.Log) error {
	pending, err := log.Begin(entries)
	if err != nil {
		return err
	}
	w := &aheadWrite{make([]raft.Log, len(entries)), pending}
	for i, e := range entries {
		w.entries[i] = *e
	}
	a.write.Store(w)
	return nil
}

// get reads an entry that the journal may not have yet.
func (a *sendAhead) get(index uint64, to *raft.Log) bool {
	w := a.write.Load()
	if w == nil || index-w.entries[0].Index >= uint64(len(w.entries)) {
		return false
	}
	*to = w.entries[index-w.entries[0].Index]
	return true
}

// wait returns when the entries up to index are durable, or cannot be written.
func (a *sendAhead) wait(index uint64) error {
	w := a.write.Load()
	if w == nil || index < w.entries[0].Index {
		return nil
	}
	if err := w.Wait(); err != nil {
		return err
	}
	a.write.CompareAndSwap(w, nil)
	return nil
}

func (a *sendAhead) waitAll() error { return a.wait(math.MaxUint64) }

// durable returns the index up to which all entries that Raft has stored are known to be durable.
func (a *sendAhead) durable() uint64 {
	if w := a.write.Load(); w != nil {
		return w.entries[0].Index - 1
	}
	return math.MaxUint64
}
