package raftfence

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/hashicorp/raft"
)

// Cause says why a member has to survey the others. A greater value is worse.
type Cause uint8

const (
	// Unsure means that nothing shows a loss, but the member cannot rule one out.
	Unsure Cause = 1 + iota
	// Stale means that the member may run on an older copy of its data. Options.Patience does not
	// apply.
	Stale
	// Lost means that the member has lost data that was durable.
	Lost
)

// position is the last entry of a log.
type position struct{ Term, Index uint64 }

// before reports whether a log that ends at p is less up to date than one that ends at q (Raft
// paper, section 5.4.1).
func (p position) before(q position) bool {
	return cmp.Or(cmp.Compare(p.Term, q.Term), cmp.Compare(p.Index, q.Index)) < 0
}

func later(p, q position) position {
	if p.before(q) {
		return q
	}
	return p
}

// record is the durable state of a fence, stored as JSON. The zero value restricts nothing.
type record struct {
	Cause    Cause    // not 0 until the member has caught up
	Surveyed bool     // a survey has succeeded since the fence was raised
	Floor    position // the most up-to-date log that the last survey found
	Pledged  position // the end of a log that the member has discarded
	Term     uint64   // the member may have voted in any term up to this one; outlives the fence
}

func (r *record) raised() bool { return r.Cause != 0 || r.Pledged != position{} }

func (r *record) surveying() bool { return r.Cause != 0 && !r.Surveyed }

// owed returns the position up to which the member may have acknowledged entries.
func (r *record) owed() position { return later(r.Floor, r.Pledged) }

var recordKey = []byte("Fence")

func load(s raft.StableStore) (r record, err error) {
	b, err := s.Get(recordKey)
	if err == nil && len(b) > 0 {
		err = json.Unmarshal(b, &r)
	}
	if err != nil && err.Error() != "not found" { // Raft's stores have only the text in common
		return r, fmt.Errorf("fence: reading its state: %w", err)
	}
	return r, nil
}

// update changes the stored record and returns it.
func update(s raft.StableStore, change func(*record)) (record, error) {
	r, err := load(s)
	if err != nil {
		return r, err
	}
	change(&r)
	b, err := json.Marshal(r)
	if err == nil {
		err = s.Set(recordKey, b)
	}
	if err != nil {
		return r, fmt.Errorf("fence: writing its state: %w", err)
	}
	return r, nil
}

// Raise durably fences the member that s belongs to. The member must not be running.
func Raise(s raft.StableStore, c Cause) error {
	_, err := update(s, func(r *record) { r.Cause, r.Surveyed = max(r.Cause, c), false })
	return err
}

// Lower removes the fence of a member that is about to become the only one of its group. Whatever
// it lacks is lost. The member must not be running.
func Lower(s raft.StableStore) error {
	_, err := update(s, func(r *record) { *r = record{} })
	return err
}
