package meta

import (
	"cmp"
	"slices"
	"sync"
)

// Revision is what one log entry has changed in the topology: in the vhosts, exchanges, queues, bindings
// and policies. It is the same on all members, however they have batched the entries.
type Revision struct {
	Index   uint64
	Changes []Change // in order; unlike those of OnApply, they include changes of the owner

	cost int64
	once sync.Once
	memo any
}

// Memo returns what derive has returned at the first call. It lets all readers share one encoding of
// the changes, which the history's bound allows for.
func (r *Revision) Memo(derive func() any) any {
	r.once.Do(func() { r.memo = derive() })
	return r.memo
}

// defaultHistoryBytes is the default and the maximum of Options.HistoryBytes.
const defaultHistoryBytes = 8 << 20

// history holds the latest revisions. It keeps a revision until later ones have used up the limit by
// themselves, so that one very large change does not push itself out.
type history struct {
	limit int64

	mu    sync.RWMutex
	list  []*Revision // by index
	bytes int64       // the costs in list
	since uint64      // list has all revisions with a greater index
}

// revisionOf returns nil if the topology has not changed.
func revisionOf(index uint64, changes []Change) *Revision {
	var r *Revision
	for _, c := range changes {
		size, ok := topologySize(c.Entity())
		if !ok {
			continue
		}
		if r == nil {
			r = &Revision{Index: index, cost: revisionCost}
		}
		r.Changes = append(r.Changes, c)
		r.cost += changeCost + 2*int64(size)
		if c.Before != nil && c.After != nil {
			size, _ = topologySize(c.Before)
			r.cost += changeCost + int64(size)
		}
	}
	return r
}

// These estimate the bytes beyond names and arguments, with an entity that only the history refers to.
const (
	revisionCost = 128
	changeCost   = 384
)

// topologySize returns the bytes of the texts in e. ok is false if e is no part of the topology.
func topologySize(e Entity) (size int, ok bool) {
	switch e := e.(type) {
	case *VHost:
		return len(e.Name) + len(e.Description) + totalLen(e.Tags), true
	case *Exchange:
		return len(e.VHost) + len(e.Name) + len(e.Arguments) + totalLen(e.Former), true
	case *Queue:
		return len(e.VHost) + len(e.Name) + len(e.Arguments) + totalLen(e.Former), !e.internal()
	case *Binding:
		return len(e.VHost) + len(e.Source) + len(e.Destination) + len(e.RoutingKey) + len(e.Arguments), true
	case *Policy:
		return len(e.VHost) + len(e.Name) + len(e.Pattern) + len(e.Definition), true
	}
	return 0, false
}

func totalLen[T string | []byte](list []T) (n int) {
	for _, one := range list {
		n += len(one)
	}
	return n
}

// add appends revisions, and drops the oldest.
func (h *history) add(revisions []*Revision) {
	if len(revisions) == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range revisions {
		h.list = append(h.list, r)
		h.bytes += r.cost
	}
	for h.bytes-h.list[0].cost >= h.limit {
		h.bytes -= h.list[0].cost
		h.since = h.list[0].Index
		h.list[0] = nil
		h.list = h.list[1:]
	}
}

// reset begins anew at a snapshot.
func (h *history) reset(index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.list, h.bytes, h.since = nil, 0, index
}

// after is Group.Revisions for a member that shows the state at index applied.
func (h *history) after(index, applied uint64, most int) (list []*Revision, through uint64, ok bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if index < h.since {
		return nil, h.since, false
	}
	place := func(index uint64) int {
		i, _ := slices.BinarySearchFunc(h.list, index+1, func(r *Revision, want uint64) int { return cmp.Compare(r.Index, want) })
		return i
	}
	applied = max(applied, index)
	from, to := place(index), place(applied)
	if to-from > most {
		to = from + most
		applied = h.list[to-1].Index
	}
	return slices.Clone(h.list[from:to]), applied, true
}

// Revisions returns the first revisions after index, at most so many. They are all up to the index
// through, which State has reached. If some are no longer known, ok is false, and through is the least
// index for which the call would succeed. That is also so for what a snapshot has replaced.
func (g *Group) Revisions(index uint64, most int) (list []*Revision, through uint64, ok bool) {
	return g.fsm.history.after(index, g.State().Index(), most)
}
