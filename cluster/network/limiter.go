package network

import (
	"maps"
	"sync"
	"time"
)

// The minimum interval between log lines with the same key, and the number of keys tracked.
const (
	logInterval = time.Minute
	logKeys     = 256
)

// failingFor is how long a failure must persist before it is logged. A node restart takes less.
const failingFor = 15 * time.Second

// limiter lets one message per key and minute through.
type limiter struct {
	now func() time.Time

	mu      sync.Mutex
	last    map[string]time.Time // at most logKeys
	failing map[string]time.Time // start of the current series of failures; at most logKeys
}

// failed notes a failure and tells whether it may be logged now.
func (l *limiter) failed(key string) bool {
	l.mu.Lock()
	now := l.now()
	since, ok := l.failing[key]
	if !ok && len(l.failing) < logKeys {
		l.failing[key] = now
	}
	l.mu.Unlock()
	return ok && now.Sub(since) >= failingFor && l.allow(key)
}

// worked ends a series of failures.
func (l *limiter) worked(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.failing, key)
}

// allow reports whether a message about key may be logged now.
func (l *limiter) allow(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	if at, ok := l.last[key]; ok && now.Sub(at) < logInterval {
		return false
	}
	if len(l.last) >= logKeys {
		maps.DeleteFunc(l.last, func(_ string, at time.Time) bool { return now.Sub(at) >= logInterval })
		if len(l.last) >= logKeys {
			return false // so many keys have a common cause, which is already logged
		}
	}
	l.last[key] = now
	return true
}
