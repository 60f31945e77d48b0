package frontend

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/clock"
)

// idleCheck is the interval at which a connection without heartbeats is checked.
const idleCheck = 30 * time.Second

// catchUp is the delay of a check from which the process counts as paused, and the time that the
// connection then gets to read what has arrived meanwhile.
const catchUp = time.Second

// SilentIntervals is for how many heartbeat intervals a client may be silent. RabbitMQ looks once in
// each interval, and so drops a client after two to three. A new connection gets nearly three, and
// workers that block their connection during a job have come to rely on that.
const SilentIntervals = 3

// StartMonitor starts watching the connection with the negotiated heartbeat interval, 0 for none.
// An idle connection gets a heartbeat every half interval. The connection is dropped when it is
// frozen, or when the client has been silent for maxSilence, unless that or the interval is 0. The
// monitor is a timer, so it costs no goroutine.
func (c *Conn) StartMonitor(heartbeat, maxSilence time.Duration) {
	c.Heartbeat, c.maxSilence = heartbeat, maxSilence
	tick := idleCheck
	if c.Heartbeat > 0 {
		tick = c.Heartbeat / 2
	}
	c.lastRead.Store(clock.Steady(time.Now()))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checkDue = clock.Steady(time.Now().Add(tick))
	c.monitor = time.AfterFunc(tick, func() { c.check(tick) })
}

// stopMonitor stops the timer. A check in progress does not restart it.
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
	if c.postponeCheck(now) {
		return
	}
	if c.frozen(now) {
		c.Log.Warn("client does not read what is sent to it", "timeout", c.opts.StallTimeout)
		c.abortFor(errNotReading)
		return
	}
	next := tick
	if c.Heartbeat > 0 {
		if c.paused.Load() > 0 {
			// the server is not reading, so silence means nothing
			c.lastRead.Store(clock.Steady(now))
		}
		if c.maxSilence > 0 {
			silent := time.Duration(clock.Steady(now) - c.lastRead.Load())
			next = min(tick, c.maxSilence-silent)
		}
		if next <= 0 {
			c.dropSilent()
			return
		}
		// Timers are late rather than early, so a heartbeat written by the last check is a bit less
		// than a tick old.
		if c.Out.SinceWrite(now) > tick/2 {
			c.client.SendHeartbeat()
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.monitor != nil {
		c.checkDue = clock.Steady(now.Add(next))
		c.monitor.Reset(next)
	}
}

func (c *Conn) dropSilent() {
	if c.TellsOfSilence {
		c.End(ErrSilent)
		return
	}
	c.Log.Warn("missed heartbeats from client", "timeout", c.maxSilence)
	c.abortFor(errMissedHeartbeats)
}

// frozen reports whether the client has read nothing for Options.StallTimeout, and is to be dropped
// for that. A client without heartbeats has not promised to read. RabbitMQ drops it anyway, which
// loses what was sent without acknowledgement, so it stays unless others may be waiting for it.
func (c *Conn) frozen(now time.Time) bool {
	if c.Heartbeat <= 0 && !c.LikeRabbitMQ() {
		return false
	}
	taken, waits := c.Out.Progress()
	if !c.stall.lasts(taken, waits, now, c.opts.StallTimeout) {
		return false
	}
	return c.Heartbeat > 0 || slices.ContainsFunc(c.channelsOf(), (*Channel).holdsUpOthers)
}

// holdsUpOthers reports whether a consumer of ch has messages or a role that another could take over.
func (ch *Channel) holdsUpOthers() bool {
	d := ch.Deliveries
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, k := range d.consumers {
		if (k.Stream == nil && k.unacked > 0) || k.Activity() == queue.SingleActive {
			return true
		}
	}
	return false
}

// postponeCheck keeps a late check from taking a pause of this process for the client's silence. It
// never postpones twice in a row, so an overloaded node still drops dead clients.
func (c *Conn) postponeCheck(now time.Time) bool {
	c.mu.Lock()
	late := c.monitor != nil && c.Heartbeat > 0 && c.checkDue != 0 && time.Duration(clock.Steady(now)-c.checkDue) > catchUp
	if late {
		c.checkDue = 0
		c.monitor.Reset(catchUp)
	}
	c.mu.Unlock()
	if late {
		c.client.SendHeartbeat()
	}
	return late
}

// stall records since when a client has read nothing. Only check uses it.
type stall struct {
	taken uint64 // bytes
	since time.Time
}

// lasts reports whether a write has made no progress for limit. taken and waits come from
// Outbox.Progress.
func (s *stall) lasts(taken uint64, waits bool, now time.Time, limit time.Duration) bool {
	if !waits || s.since.IsZero() || taken != s.taken {
		*s = stall{taken: taken, since: now}
		return false
	}
	return now.Sub(s.since) >= limit
}
