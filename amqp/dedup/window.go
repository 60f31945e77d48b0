package dedup

// Window holds the most recent keys. Times are Unix milliseconds and should not decrease. It is not
// safe for concurrent use.
type Window struct {
	size    int
	ttl     int64
	held    func(place int64) bool // nil unless created by NewHeldWindow
	numbers map[Key]uint64         // number of each key's current entry
	// entries[i] has the number base+i. Entries before off are evicted, and entries that numbers
	// does not refer to are obsolete.
	entries []Entry
	off     int
	base    uint64
}

// Entry is a key and its arrival time.
type Entry struct {
	Key  Key
	Time int64 // Unix milliseconds; with NewHeldWindow, the message's position in its queue
}

// Unplaced is the position of a message that is not enqueued yet. It counts as held.
const Unplaced = -1

// NewWindow returns an empty window.
func NewWindow(o Options) *Window {
	size := o.Size
	if size <= 0 {
		size = DefaultSize
	}
	return &Window{size: min(size, MaxSize), ttl: o.TTL, numbers: make(map[Key]uint64), base: 1} // number 0 is before all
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
	if n, ok := w.numbers[k]; ok {
		w.entries[n-w.base].Time = place
	}
}

// Known tells whether k is in the window at the time now.
func (w *Window) Known(k Key, now int64) bool {
	n, ok := w.numbers[k]
	return ok && !w.expired(w.entries[n-w.base].Time, now)
}

// Add puts k, which is not known, into the window and returns the number of its entry. Numbers
// increase.
func (w *Window) Add(k Key, now int64) uint64 {
	n := w.base + uint64(len(w.entries))
	w.entries = append(w.entries, Entry{k, now})
	w.numbers[k] = n
	for w.off < len(w.entries) && (len(w.entries)-w.off > w.size || w.expired(w.entries[w.off].Time, now)) {
		first := w.entries[w.off].Key
		if w.numbers[first] == w.base+uint64(w.off) {
			delete(w.numbers, first)
		}
		w.off++
	}
	if w.off > 1024 && w.off > len(w.entries)/2 {
		kept := copy(w.entries, w.entries[w.off:])
		w.entries = w.entries[:kept]
		w.base += uint64(w.off)
		w.off = 0
	}
	return n
}

// Each calls visit for all keys, in the order in which they were added. Some may be too old.
func (w *Window) Each(visit func(Entry)) {
	for i := w.off; i < len(w.entries); i++ {
		if n, ok := w.numbers[w.entries[i].Key]; ok && n == w.base+uint64(i) {
			visit(w.entries[i])
		}
	}
}

// Forget removes k, for example because its message was refused.
func (w *Window) Forget(k Key) { delete(w.numbers, k) }

// Oldest returns the least number that an entry in the window can have.
func (w *Window) Oldest() uint64 { return w.base + uint64(w.off) }

// Len returns the number of keys, including expired ones that are not evicted yet.
func (w *Window) Len() int { return len(w.numbers) }

// expired reports whether an entry is too old, or its message has left the queue.
func (w *Window) expired(added, now int64) bool {
	if w.held != nil {
		return added != Unplaced && !w.held(added)
	}
	return w.ttl > 0 && now-added >= w.ttl
}
