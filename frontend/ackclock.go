package frontend

import (
	"sync"
	"time"
)

// AckClock is the time by which leases and consumer timeouts run. It stands still while the node leaves
// the client's settlements unread. Each connection has one, which Conn.Suspend stops. The zero value
// runs, and it is safe for concurrent use.
type AckClock struct {
	mu     sync.Mutex
	source *AckClock     // nil for the system's clock; its mu is taken second
	at     time.Time     // what it shows while it stands
	behind time.Duration // how far it is behind its source otherwise
	stops  int32         // calls of Stop without their Start
	stands bool
	freed  bool // see free
}

// RunBy makes the leases and timeouts of d run by k, and k by the connection's clock. It is for a
// protocol that can leave the frames of one channel unread, and must precede the first delivery.
func (d *Deliveries) RunBy(k *AckClock) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.source, d.clock = &d.c.ackClock, k
}

func (k *AckClock) now() time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.stands {
		return k.at
	}
	return k.sourceTime().Add(-k.behind)
}

// sourceTime reads the source. mu is held.
func (k *AckClock) sourceTime() time.Time {
	if k.source == nil {
		return time.Now()
	}
	return k.source.now()
}

// Stop holds the clock until Start. Calls may overlap.
func (k *AckClock) Stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stops++
	k.follow()
}

// Start undoes one Stop.
func (k *AckClock) Start() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stops--
	k.follow()
}

// free lets the clock run for good, despite any stop.
func (k *AckClock) free() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.freed = true
	k.follow()
}

// follow halts or restarts the clock after a change of stops or freed. mu is held.
func (k *AckClock) follow() {
	stands := k.stops > 0 && !k.freed
	switch {
	case stands == k.stands:
	case stands:
		k.at = k.sourceTime().Add(-k.behind)
	default:
		k.behind = k.sourceTime().Sub(k.at)
	}
	k.stands = stands
}

// noticeHangUp lets the clock run if the client has left while the reader waits. The reader will not
// see that before its wait is over, and other consumers should get the messages meanwhile.
func (c *Conn) noticeHangUp() {
	if c.paused.Load() > 0 && c.Socket != nil && c.HungUp() {
		c.ackClock.free()
	}
}
