package dedup

import "github.com/brokerd/brokerd/internal/share"

// Window holds the most recent keys. Times are Unix milliseconds and should not decrease. It is not
// safe for concurrent use.
type Window struct {
	size    int
	ttl     int64
	held    func(place int64) bool // nil unless created by NewHeldWindow
	ring    ring
	holding share.Holding
	perKey  int // bytes
}

// Entry is a key and its arrival time.
type Entry struct {
	Key  Key
	Time int64 // Unix milliseconds; with NewHeldWindow, the message's position in its queue
}

// Unplaced is the position of a message that is not enqueued yet. It counts as held.
const Unplaced = -1

// leastKeys always have room, so that a worker can move messages from a full window to an empty one.
const leastKeys = 16

// NewWindow returns an empty window.
func NewWindow(o Options) *Window {
	size := o.Size
	if size <= 0 {
		size = DefaultSize
	}
	return &Window{size: min(size, MaxSize), ttl: o.TTL, ring: ring{first: 1, next: 1}} // number 0 is before all
}

// NewHeldWindow returns an empty window that remembers a key only while held reports its message as
// still queued. Entries hold queue positions instead of times: call Add with Unplaced, and Place
// once the position is known.
func NewHeldWindow(o Options, held func(place int64) bool) *Window {
	w := NewWindow(o)
	w.held = held
	return w
}

// Place sets the queue position of the message with key k.
func (w *Window) Place(k Key, place int64) {
	if s := w.ring.find(k); s != nil {
		s.setTime(place)
	}
}

// Known tells whether k is in the window at the time now.
func (w *Window) Known(k Key, now int64) bool {
	s := w.ring.find(k)
	return s != nil && !w.expired(s.entry().Time, now)
}

// Add puts k, which is not known, into the window and returns the number of its entry. Numbers
// increase.
func (w *Window) Add(k Key, now int64) uint64 {
	r := &w.ring
	if w.evict(now); r.len() == w.size {
		r.pop()
	} else if r.len() == len(r.slots) {
		w.resize(w.grown(len(r.slots)))
	}
	r.push(Entry{k, now})
	return r.next - 1
}

func (w *Window) evict(now int64) {
	for r := &w.ring; r.len() > 0 && w.expired(r.at(r.first).entry().Time, now); {
		r.pop()
	}
}

// Expire evicts the oldest keys as far as they have expired, and frees memory that is mostly unused.
// It reports whether there were any.
func (w *Window) Expire(now int64) bool {
	r, first := &w.ring, w.ring.first
	if w.evict(now); r.len() < len(r.slots)/2 {
		w.resize(r.len() * 5 / 4)
	}
	return r.first != first
}

func (w *Window) grown(slots int) int { return min(slots+slots/2+leastKeys, w.size) }

func (w *Window) resize(slots int) {
	w.ring.resize(slots)
	w.holding.Set(int64(slots) * int64(w.perKey))
}

// Charge moves the window's memory to h, at perKey bytes for each key that it has room for.
func (w *Window) Charge(h share.Holding, perKey int) {
	w.holding.Set(0)
	w.holding, w.perKey = h, perKey
	w.holding.Set(int64(len(w.ring.slots)) * int64(perKey))
}

// HasRoom reports whether n more keys keep the tenant of Charge within its share. Add does not ask, so
// an eighth more must fit, for keys that are on their way.
func (w *Window) HasRoom(n int, now int64) bool {
	w.evict(now)
	has, keys := len(w.ring.slots), w.ring.len()+n
	if has == w.size || keys <= leastKeys {
		return true
	}
	need := has
	for need < min(keys+keys/8, w.size) {
		need = w.grown(need)
	}
	if need > has {
		has /= 2 // the old slots stay for a moment
	}
	return w.holding.Fits(int64(need-has) * int64(w.perKey))
}

// Each calls visit for all keys, in the order in which they were added. Some may be too old.
func (w *Window) Each(visit func(Entry)) {
	w.From(0, func(e Entry) bool { visit(e); return true })
}

// From is Each from the entry with a number on, until visit declines one. It returns the number at
// which to continue, and how many keys the window can hold.
func (w *Window) From(n uint64, visit func(Entry) bool) (next uint64, size int) {
	for n = max(n, w.ring.first); n < w.ring.next; n++ {
		if e := w.ring.at(n).entry(); e.Key != (Key{}) && !visit(e) {
			break
		}
	}
	return n, w.size
}

// Forget removes k, for example because its message was refused.
func (w *Window) Forget(k Key) { w.ring.forget(k) }

// Oldest returns the least number that an entry in the window can have.
func (w *Window) Oldest() uint64 { return w.ring.first }

// Len returns the number of keys, including expired ones that are not evicted yet.
func (w *Window) Len() int { return w.ring.keys }

// expired reports whether an entry is too old, or its message has left the queue.
func (w *Window) expired(added, now int64) bool {
	if w.held != nil {
		return added != Unplaced && !w.held(added)
	}
	return w.ttl > 0 && now-added >= w.ttl
}
