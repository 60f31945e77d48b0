package frontend

import (
	"time"

	"github.com/brokerd/brokerd/internal/clock"
)

// idleCheck is how often a connection without heartbeats is looked at, in case writing to it failed.
const idleCheck = 30 * time.Second

// StartMonitor begins to watch the connection: it sends a heartbeat when nothing was written for half the agreed interval, and
// ends the connection when nothing was read for two intervals, or when the client has not taken anything of what is written to it for
// longer than Options.StallTimeout: its heartbeats say that it lives, but its messages would wait for ever. It uses a timer, not a goroutine,
// as idle connections are many.
func (c *Conn) StartMonitor(heartbeat time.Duration) {
	c.Heartbeat = heartbeat
	tick := idleCheck
	if c.Heartbeat > 0 {
		tick = c.Heartbeat / 2
	}
	c.lastRead.Store(clock.Steady(time.Now()))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.monitor = time.AfterFunc(tick, func() { c.check(tick) })
}

// stopMonitor ends the watch; a check that runs at the moment changes nothing any more.
func (c *Conn) stopMonitor() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.monitor != nil {
		c.monitor.Stop()
		c.monitor = nil
	}
}

func (c *Conn) check(tick time.Duration) {
	if c.Out.Broken() {
		c.abort()
		return
	}
	now := time.Now()
	if c.Heartbeat > 0 {
		if c.paused.Load() > 0 {
			c.lastRead.Store(clock.Steady(now)) // the peer is not to blame
		}
		if silent := time.Duration(clock.Steady(now) - c.lastRead.Load()); silent > 2*c.Heartbeat {
			c.Log.Warn("missed heartbeats from client", "timeout", 2*c.Heartbeat)
			c.abort()
			return
		}
		if taken, waits := c.Out.Progress(); c.stall.lasts(taken, waits, now, c.opts.StallTimeout) {
			c.Log.Warn("client does not read what is sent to it", "timeout", c.opts.StallTimeout)
			c.abort()
			return
		}
		// Timers are late rather than early, so a heartbeat written by the last check is a bit less than a tick old.
		if c.Out.SinceWrite(now) > tick/2 {
			c.client.SendHeartbeat()
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.monitor != nil {
		c.monitor.Reset(tick)
	}
}

// stall is since when a client takes nothing of what is written to it. Only check uses it.
type stall struct {
	taken uint64 // bytes
	since time.Time
}

// lasts reports whether nothing was taken for longer than limit. waits says that something is being written, of which so many bytes are
// taken.
func (s *stall) lasts(taken uint64, waits bool, now time.Time, limit time.Duration) bool {
	if !waits || s.since.IsZero() || taken != s.taken {
		*s = stall{taken: taken, since: now}
		return false
	}
	return now.Sub(s.since) >= limit
}
