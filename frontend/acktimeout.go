package frontend

import (
	"maps"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
)

// The acknowledgement timeout (docs/behaviour.md 11.18) is the first that is set of: the consumer's
// argument, the smaller of the queue's argument and its current policies, and
// Options.ConsumerTimeout. 0 means no limit. A lease (lease.go) has the same sources but the last,
// and replaces the timeout. For RabbitMQ 4.3, see acktimeout_release.go.

// ackWatch estimates the age of a channel's unacknowledged deliveries. Deliveries carry no
// timestamp. Instead each check records the next delivery tag in a mark, and all lower tags are at
// least as old as that mark. Its times, and those of extensions, are by Deliveries.clock.
type ackWatch struct {
	timer *time.Timer   // nil while no delivery is outstanding
	every time.Duration // the timer's interval
	marks []ackMark     // in order of time and tags
}

// ackMark says that all deliveries with tags below next were sent by the given time.
type ackMark struct {
	next uint64
	at   time.Time
}

const (
	// ackChecks is the number of checks per timeout. A timeout fires up to one interval late.
	ackChecks = 10
	// The interval is bounded, because a client may ask for any timeout and a policy may shorten it
	// at any time.
	minAckCheck = 20 * time.Millisecond
	maxAckCheck = time.Minute
	// maxAckMarks bounds the marks. Dropping one makes its deliveries look younger.
	maxAckMarks = 256
)

// ackLimit is the time that a client has to settle a delivery. At most one of the times is not 0.
type ackLimit struct {
	timeout, lease time.Duration
	releases       bool // the lease stands for a consumer timeout of RabbitMQ 4.3
}

// interval returns how often to check. A delivery waits up to one interval for its mark and one for
// the check, so a lease ends up to a tenth late.
func (l ackLimit) interval() time.Duration {
	if l == (ackLimit{}) {
		return maxAckCheck
	}
	return min(max(l.timeout/ackChecks, l.lease/(2*ackChecks), minAckCheck), maxAckCheck)
}

// mark notes that tags below next were sent by now.
func (w *ackWatch) mark(next uint64, now time.Time) {
	if n := len(w.marks); n > 0 && w.marks[n-1].next >= next {
		return
	}
	if len(w.marks) == maxAckMarks {
		// Drop the mark whose neighbours are closest for their age. The error then stays a small
		// part of each age, even if a short limit on the channel causes many marks.
		drop, least := 1, math.Inf(1)
		for i := 1; i < len(w.marks)-1; i++ {
			before, after := w.marks[i-1].at, w.marks[i+1].at
			if loss := float64(after.Sub(before)) / float64(now.Sub(before)); loss < least {
				drop, least = i, loss
			}
		}
		w.marks = slices.Delete(w.marks, drop, drop+1)
	}
	w.marks = append(w.marks, ackMark{next, now})
}

// forget drops the marks that cover only tags below oldest.
func (w *ackWatch) forget(oldest uint64) {
	passed := 0
	for passed < len(w.marks) && w.marks[passed].next <= oldest {
		passed++
	}
	w.marks = slices.Delete(w.marks, 0, passed)
}

// age returns a lower bound for the age of a delivery.
func (w *ackWatch) age(tag uint64, now time.Time) time.Duration {
	i := sort.Search(len(w.marks), func(i int) bool { return w.marks[i].next > tag })
	if i == len(w.marks) {
		return 0
	}
	return now.Sub(w.marks[i].at)
}

// ackTimeoutKey identifies deliveries that share a timeout: a consumer's, or those that Get took
// from one queue.
type ackTimeoutKey struct {
	handle   queue.Handle
	consumer *Consumer
}

// limitOf returns the current limit. mu should not be held.
func (d *Deliveries) limitOf(p ackTimeoutKey) ackLimit {
	timeout, lease := d.c.Access.AckLimits(p.handle.ID())
	if c := p.consumer; c != nil {
		if c.timeout >= 0 {
			timeout = c.timeout
		}
		if c.lease >= 0 {
			lease = c.lease
		}
	}
	limit := time.Duration(min(timeout, maxExpiration)) * time.Millisecond
	if timeout < 0 {
		limit = d.c.srv.ConsumerTimeout()
	}
	switch {
	case lease > 0:
		return ackLimit{lease: time.Duration(lease) * time.Millisecond}
	case limit == 0 || !d.c.Rabbit43() || p.consumer != nil && p.consumer.unleased:
		return ackLimit{timeout: limit}
	case d.c.Access.IsQuorum(p.handle.ID()):
		return ackLimit{lease: limit, releases: true}
	}
	return ackLimit{}
}

// ReviewAckLimits applies changed policies to all channels, whose next checks may be a minute away.
// It does not wait. Calls in quick succession share one review.
func (s *Server) ReviewAckLimits() {
	if s.reviews.Add(1) > 1 {
		return
	}
	go func() {
		for n := s.reviews.Load(); n > 0; n = s.reviews.Add(-n) {
			for _, c := range s.openConns() {
				for _, ch := range c.channelsOf() {
					ch.Deliveries.reviewLimits()
				}
			}
		}
	}()
}

func (d *Deliveries) reviewLimits() {
	d.mu.Lock()
	consumers := slices.Collect(maps.Values(d.consumers))
	d.mu.Unlock()
	every := make([]time.Duration, len(consumers))
	for i, c := range consumers {
		every[i] = d.limitOf(ackTimeoutKey{c.handle, c}).interval()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, c := range consumers {
		c.every = every[i]
	}
	if d.watch.timer != nil {
		d.watchEvery(minAckCheck)
	}
}

// track records an unacknowledged delivery and ensures a check at the given interval. mu is held,
// and nextTag is already past the delivery.
func (d *Deliveries) track(e delivery, every time.Duration) {
	d.unacked.add(e)
	d.tally.tracked(e.consumer, uint64(e.n))
	d.watchEvery(every)
}

// watchEvery ensures a check within the given interval. mu is held.
func (d *Deliveries) watchEvery(every time.Duration) {
	w := &d.watch
	if w.timer != nil && w.every <= every {
		return
	}
	w.mark(d.nextTag, d.clock.now())
	w.every = every
	if w.timer == nil {
		w.timer = time.AfterFunc(every, d.checkAcks)
	} else {
		w.timer.Reset(every)
	}
}

// waitingFor returns the oldest delivery tag for each key that has one, and the oldest of all, 0
// for none. mu is held.
func (d *Deliveries) waitingFor() (tags map[ackTimeoutKey]uint64, oldest uint64) {
	tags = make(map[ackTimeoutKey]uint64)
	d.unacked.oldest(func(e *delivery, tag uint64) bool {
		if oldest == 0 {
			oldest = tag
		}
		if p := (ackTimeoutKey{e.handle, e.consumer}); tags[p] == 0 {
			tags[p] = tag
		}
		return true
	})
	return tags, oldest
}

// checkAcks ends leases, or closes the channel, if its client takes too long to acknowledge.
func (d *Deliveries) checkAcks() {
	d.c.noticeHangUp()
	d.mu.Lock()
	tags, _ := d.waitingFor()
	d.mu.Unlock()
	limits := make(map[ackTimeoutKey]ackLimit, len(tags))
	for p := range tags {
		limits[p] = d.limitOf(p)
	}
	ended := d.enforce(limits, d.clock.now())
	for p, set := range ended {
		if limit := limits[p]; limit.releases {
			delete(ended, p)
			d.timeOut(p, set, limit.lease)
		}
	}
	d.requeue(ended)
}

// enforce applies the limits as of now, and plans the next check.
func (d *Deliveries) enforce(limits map[ackTimeoutKey]ackLimit, now time.Time) expiry {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.watch.timer == nil {
		return nil // the channel was closed meanwhile
	}
	tags, oldest := d.waitingFor()
	if oldest == 0 {
		d.watch = ackWatch{}
		return nil
	}
	d.watch.forget(oldest)
	every, due := maxAckCheck, false
	for p, tag := range tags {
		limit, known := limits[p]
		if !known {
			every = minAckCheck // delivered while mu was released
			continue
		}
		age := d.watch.age(tag, now)
		due = due || limit.lease > 0 && age >= limit.lease
		if timeout := limit.timeout; timeout > 0 && age >= timeout {
			d.c.stats.consumerTimeouts.Add(1)
			d.noteTimeout(p, timeout)
			d.stopWatch()
			d.ch.owner.Fail(d.errTimedOut(timeout))
			return nil
		}
		every = min(every, limit.interval())
		if p.consumer != nil {
			p.consumer.every = limit.interval()
		}
	}
	d.watch.mark(d.nextTag, d.clock.now()) // now may be earlier than the last delivery
	d.watch.every = every
	d.watch.timer.Reset(every)
	if !due {
		return nil
	}
	return d.expire(limits, now)
}

func (d *Deliveries) errTimedOut(timeout time.Duration) error {
	return wire.Errorf(wire.PreconditionFailed, "delivery acknowledgement on channel %d timed out. Timeout value used: %d ms. "+
		"This timeout value can be configured, see consumers doc guide to learn more", d.ch.id, timeout.Milliseconds())
}

// stopWatch ends the watch. mu is held.
func (d *Deliveries) stopWatch() {
	if d.watch.timer != nil {
		d.watch.timer.Stop()
		d.watch = ackWatch{}
	}
}

// ConsumerTimeout returns the timeout for queues that set none, 0 for no limit.
func (s *Server) ConsumerTimeout() time.Duration {
	if changed := s.consumerTimeout.Load(); changed != nil {
		return *changed
	}
	return max(0, s.opts.ConsumerTimeout)
}

// SetConsumerTimeout replaces Options.ConsumerTimeout, also for outstanding deliveries. 0 means no limit.
func (s *Server) SetConsumerTimeout(timeout time.Duration) {
	s.consumerTimeout.Store(&timeout)
	s.ReviewAckLimits()
}
