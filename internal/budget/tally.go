package budget

import "sync"

// Tally counts the bytes of one window or cache. A nil Tally counts nothing.
type Tally struct {
	budget *Budget
	use    Use

	mu     sync.Mutex
	bytes  int64
	closed bool
}

// OpenTally returns a tally for u, or nil if b is nil. The caller must close it.
func (b *Budget) OpenTally(u Use) *Tally {
	if b == nil {
		return nil
	}
	return &Tally{budget: b, use: u}
}

// Set replaces the number of bytes. It has no effect after Close.
func (t *Tally) Set(bytes int64) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.set(bytes)
	}
}

// Close gives the bytes back for good, so it may run while their holder is still at work.
func (t *Tally) Close() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	t.set(0)
}

// set is Set with mu held.
func (t *Tally) set(bytes int64) {
	switch was, is := t.bytes > 0, bytes > 0; {
	case is && !was:
		t.budget.tallies[t.use].Add(1)
	case was && !is:
		t.budget.tallies[t.use].Add(-1)
	}
	t.budget.Count(t.use, bytes-t.bytes)
	t.bytes = bytes
}

// Excessive reports whether the holder should free its bytes: the use has taken its share, and t has
// at least an equal part of that. One holder alone may thus have all of the share.
func (t *Tally) Excessive() bool {
	if t == nil || !t.budget.Full(t.use) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.bytes*t.budget.tallies[t.use].Load() >= t.budget.Share(t.use)
}
