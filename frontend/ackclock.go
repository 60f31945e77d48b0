package frontend

import (
	"sync"
	"time"
)

// ackClock is the time by which a connection's leases and consumer timeouts run. It stands still while
// the node holds the client back for current metadata, because its settlements then stay unread. It is
// safe for concurrent use.
type ackClock struct {
	mu     sync.Mutex
	stops  int           // calls of stop without their start
	at     time.Time     // what it shows while stops > 0
	behind time.Duration // otherwise
}

func (k *ackClock) now() time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.stops > 0 {
		return k.at
	}
	return time.Now().Add(-k.behind)
}

// stop holds the clock until start. Calls may overlap.
func (k *ackClock) stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.stops == 0 {
		k.at = time.Now().Add(-k.behind)
	}
	k.stops++
}

func (k *ackClock) start() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stops--
	k.behind = time.Since(k.at)
}
