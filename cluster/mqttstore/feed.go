package mqttstore

import (
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/sorted"
)

// Feed reports the changes of a store to its copy on a standby cluster. Engine.mu guards its fields.
type Feed struct {
	e        *Engine
	topics   map[string]struct{}      // that have changed
	stale    map[uint64]bool          // see Update
	waiting  map[uint64][]*meta.Queue // the queues of the batches that the copy has, by digest
	parked   []parked                 // that the reader of a hand-back lacks
	lost     map[uint64]bool          // if not nil, it lacks them only for these queues
	sessions bool                     // they have changed
}

// Update is a part of those changes. It may be uncommitted.
type Update struct {
	Retained []Retained // an empty record deletes
	Waiting  []Waiting
	Stale    []uint64 // the digests of further messages and of batches to delete, ascending
	Sessions map[uint64][]byte
	// LostTargets are the queues of the source for which stale batches stay. The standby adds them.
	LostTargets []uint64
}

func (e *Engine) digest(r *retained) uint64 {
	return xxhash.Sum64String(r.topic) ^ xxhash.Sum64(e.record(r))
}

func setOf(digests []uint64) map[uint64]bool {
	set := map[uint64]bool{}
	for _, d := range digests {
		set[d] = true
	}
	return set
}

func (e *Engine) newFeed(stale map[uint64]bool) *Feed {
	return &Feed{e: e, topics: map[string]struct{}{}, stale: stale, waiting: map[uint64][]*meta.Queue{}, sessions: true}
}

// OpenFeed replaces the store's feed by one for a copy with these digests.
func (e *Engine) OpenFeed(digests []uint64) *Feed {
	unmatched := setOf(digests)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.resume()
	e.feed = e.newFeed(unmatched)
	for r := range sorted.Under(e.retained.Tree, nil) {
		if d := e.digest(r); unmatched[d] {
			delete(unmatched, d)
		} else {
			e.feed.touch(r.topic)
		}
	}
	waiting, _ := e.backlogs()
	for d, b := range waiting {
		delete(unmatched, b.sum()) // a feed goes by versions
		if unmatched[d] {
			delete(unmatched, d)
			e.feed.waiting[d] = b.queues
		}
	}
	e.feed.parked = slices.DeleteFunc(e.parking.inOrder(), func(b parked) bool { return unmatched[b.digest] })
	return e.feed
}

// Common returns those of the digests whose messages the store has.
func (e *Engine) Common(digests []uint64) []uint64 {
	own := map[uint64]bool{}
	e.mu.Lock()
	defer e.mu.Unlock()
	for r := range sorted.Under(e.retained.Tree, nil) {
		own[e.digest(r)] = true
	}
	waiting, _ := e.backlogs()
	for d, b := range waiting {
		own[d] = true
		own[b.sum()] = !b.lostTarget(e.opts.Deleted) // else a version may name a queue that needs it back
	}
	return slices.DeleteFunc(slices.Clone(digests), func(d uint64) bool { return !own[d] })
}

// CountBeyond returns how many messages of a copy its source lacks, given the source's Common.
func (e *Engine) CountBeyond(common []uint64) (n uint64) {
	has := setOf(common)
	e.mu.Lock()
	defer e.mu.Unlock()
	for r := range sorted.Under(e.retained.Tree, nil) {
		if !has[e.digest(r)] {
			n++
		}
	}
	for _, versions := range e.parking.versions() {
		if slices.ContainsFunc(versions, func(b parked) bool { return !has[b.sum] && !has[b.digest] }) {
			n += versions[0].count
		}
	}
	return n
}

// maxDeleted bounds the deleted topics that a feed remembers. Beyond it, the copy is compared anew.
const maxDeleted = 10_000

// touch notes the change of a retained message. f may be nil.
func (f *Feed) touch(topic string) {
	if f == nil {
		return
	}
	if f.topics[topic] = struct{}{}; len(f.topics) > f.e.stats.Retained+maxDeleted {
		f.e.feed, f.topics = nil, nil
	}
}

// Close detaches f.
func (f *Feed) Close() {
	f.e.mu.Lock()
	defer f.e.mu.Unlock()
	if f.e.feed == f {
		f.e.feed = nil
	}
}

// Read adds about limit bytes of changes at most to u, and returns their size. The states of sessions
// are of use only if their clients have stopped. After an error the feed is useless.
func (f *Feed) Read(u *Update, limit int, sessions bool) (n int, behind bool, _ error) {
	e := f.e
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.feed != f || e.ctx.Err() != nil {
		return 0, true, errDeposed
	}
	for topic := range f.topics {
		if behind = n >= limit; behind {
			break
		}
		m := Retained{Topic: topic}
		if r, ok := e.retained.Get(keyOf(topic)); ok {
			if m.Record = e.record(r); len(m.Record) == 0 {
				return 0, true, errDeposed
			}
		}
		u.Retained, n = append(u.Retained, m), n+len(topic)+len(m.Record)
		delete(f.topics, topic)
	}
	for ; len(f.parked) > 0 && n < limit; f.parked = f.parked[1:] {
		w, ok := e.readParked(f.parked[0])
		if !ok {
			return 0, true, errDeposed
		}
		if f.lost != nil {
			w = w.only(f.lost)
		}
		u.Waiting = append(u.Waiting, w)
		n += len(w.Data)
	}
	behind = behind || len(f.parked) > 0
	if !behind { // so that a replaced message stays until its successor comes
		u.Stale = slices.Sorted(maps.Keys(f.stale))
		n += 8 * len(f.stale)
		f.stale = map[uint64]bool{}
	}
	if sessions && f.sessions {
		u.Sessions, f.sessions = map[uint64][]byte{}, false
		for id, s := range e.sessions {
			u.Sessions[id], n = s.state, n+8+len(s.state)
		}
	}
	return n, behind, nil
}

// BeginCopy returns the digests of a copy's retained messages, batches and versions of batches. It
// deletes the states of sessions: an outdated one would take new messages for repeated ones.
func (e *Engine) BeginCopy() (digests []uint64) {
	e.change(func() {
		for _, s := range e.sessions {
			e.values.remove(s.parts())
		}
		clear(e.sessions)
		for r := range sorted.Under(e.retained.Tree, nil) {
			digests = append(digests, e.digest(r))
		}
		for d, b := range e.parking.batches {
			digests = append(digests, d, b.sum)
		}
	})
	return digests
}

// Apply submits u to the log of a copy.
func (e *Engine) Apply(u *Update) {
	e.change(func() {
		for _, w := range u.Waiting {
			e.park(w)
		}
		lost := setOf(u.LostTargets)
		rest := slices.DeleteFunc(slices.Clone(u.Stale), func(d uint64) bool { return e.dropParked(d, lost) })
		if len(rest) > 0 {
			for _, r := range slices.Collect(sorted.Under(e.retained.Tree, nil)) {
				if _, stale := slices.BinarySearch(rest, e.digest(r)); stale {
					e.forget(r.topic)
				}
			}
		}
		for _, m := range u.Retained {
			e.retain(m.Topic, m.Record, change{})
		}
		for id, state := range u.Sessions {
			if e.sessions[id] == nil {
				e.sessions[id] = new(session)
			}
			e.sessions[id].state = state
			e.save(id, e.sessions[id], nil)
		}
	})
}

// Adopt submits the waiting messages of u, and the retained ones whose topics have not changed since.
func (e *Engine) Adopt(u *Update) {
	e.change(func() {
		e.adoptWaiting(u.Waiting)
		for _, m := range u.Retained {
			if len(m.Record) > 0 && !e.changedSince(m.Topic, block.ArrivedOf(m.Record)) {
				e.retain(m.Topic, m.Record, change{})
			}
		}
	})
}

// changedSince reports whether a topic was set or cleared after a message had arrived.
func (e *Engine) changedSince(topic string, arrived int64) bool {
	if r, ok := e.retained.Get(keyOf(topic)); ok {
		return r.arrived >= arrived
	}
	return time.Unix(0, e.lastChange(topic).at).UnixMilli() > arrived
}

// change calls fn with mu held, unless the engine has stopped.
func (e *Engine) change(fn func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ctx.Err() == nil {
		fn()
		e.closeIntake()
	}
}
