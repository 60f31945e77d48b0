package mqttstore

import (
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/sorted"
)

// Feed reports the changes of a store to its copy on a standby cluster. Engine.mu guards its fields.
type Feed struct {
	e        *Engine
	topics   map[string]struct{} // that have changed
	stale    []uint64
	sessions bool // they have changed
}

// Update is a part of those changes. It may be uncommitted.
type Update struct {
	Retained []Retained // an empty record deletes
	Stale    []uint64   // the digests of further messages to delete, ascending
	Sessions map[uint64][]byte
}

func (e *Engine) digest(r *retained) uint64 {
	return xxhash.Sum64String(r.topic) ^ xxhash.Sum64(e.record(r))
}

// OpenFeed replaces the store's feed by one for a copy with these digests.
func (e *Engine) OpenFeed(digests []uint64) *Feed {
	unmatched := map[uint64]bool{}
	for _, d := range digests {
		unmatched[d] = true
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.feed = &Feed{e: e, topics: map[string]struct{}{}, sessions: true}
	for r := range sorted.Under(e.retained.Tree, nil) {
		if d := e.digest(r); unmatched[d] {
			delete(unmatched, d)
		} else {
			e.feed.touch(r.topic)
		}
	}
	e.feed.stale = slices.Sorted(maps.Keys(unmatched))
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
	return slices.DeleteFunc(slices.Clone(digests), func(d uint64) bool { return !own[d] })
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
	if !behind { // so that a replaced message stays until its successor comes
		u.Stale, f.stale, n = f.stale, nil, n+8*len(f.stale)
	}
	if sessions && f.sessions {
		u.Sessions, f.sessions = map[uint64][]byte{}, false
		for id, s := range e.sessions {
			u.Sessions[id], n = s.state, n+8+len(s.state)
		}
	}
	return n, behind, nil
}

// BeginCopy returns the digests of a copy's messages. It deletes the states of sessions: an outdated
// one would take new messages for repeated ones.
func (e *Engine) BeginCopy() (digests []uint64) {
	e.change(func() {
		for _, s := range e.sessions {
			e.values.remove(s.parts())
		}
		clear(e.sessions)
		for r := range sorted.Under(e.retained.Tree, nil) {
			digests = append(digests, e.digest(r))
		}
	})
	return digests
}

// Apply submits u to the log of a copy.
func (e *Engine) Apply(u *Update) {
	e.change(func() {
		if len(u.Stale) > 0 {
			for _, r := range slices.Collect(sorted.Under(e.retained.Tree, nil)) {
				if _, stale := slices.BinarySearch(u.Stale, e.digest(r)); stale {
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

// Adopt submits the messages of u whose topics have no later one.
func (e *Engine) Adopt(u *Update) {
	e.change(func() {
		for _, m := range u.Retained {
			var have []byte
			if r, ok := e.retained.Get(keyOf(m.Topic)); ok {
				have = e.record(r)
			}
			if len(m.Record) > 0 && (len(have) == 0 || block.ArrivedOf(have) < block.ArrivedOf(m.Record)) {
				e.retain(m.Topic, m.Record, change{})
			}
		}
	})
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
