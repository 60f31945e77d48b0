package frontend

import (
	"slices"
	"sort"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
)

// The acknowledgement timeout (docs/behaviour.md 11.18) is the first that is set of: the consumer's
// argument, the smaller of the queue's argument and its current policies, and
// Options.ConsumerTimeout. 0 means no limit.

// ackWatch estimates the age of a channel's unacknowledged deliveries. Deliveries carry no
// timestamp. Instead each check records the next delivery tag in a mark, and all lower tags are at
// least as old as that mark.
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
	// maxAckMarks bounds the marks. At the bound every second mark of the older half is dropped,
	// which makes those deliveries look younger.
	maxAckMarks = 256
)

// ackCheckInterval returns the check interval for a timeout, which may be 0.
func ackCheckInterval(timeout time.Duration) time.Duration {
	if timeout == 0 {
		return maxAckCheck
	}
	return min(max(timeout/ackChecks, minAckCheck), maxAckCheck)
}

// mark notes that tags below next were sent by now.
func (w *ackWatch) mark(next uint64, now time.Time) {
	if n := len(w.marks); n > 0 && w.marks[n-1].next >= next {
		return
	}
	if len(w.marks) == maxAckMarks {
		kept := w.marks[:0]
		for i, m := range w.marks {
			if i >= maxAckMarks/2 || i%2 == 1 {
				kept = append(kept, m)
			}
		}
		w.marks = kept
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

// timeoutOf returns the current timeout, 0 for no limit. mu should not be held.
func (d *Deliveries) timeoutOf(p ackTimeoutKey) time.Duration {
	ms := int64(queue.None)
	if p.consumer != nil {
		ms = p.consumer.timeout
	}
	if ms < 0 {
		var ok bool
		if ms, ok = d.c.Access.ConsumerTimeout(p.handle.ID()); !ok {
			return max(0, d.c.opts.ConsumerTimeout)
		}
	}
	return time.Duration(min(ms, maxExpiration)) * time.Millisecond
}

// track records an unacknowledged delivery and ensures a check at the given interval. mu is held,
// and nextTag is already past the delivery.
func (d *Deliveries) track(e delivery, every time.Duration) {
	d.unacked.add(e)
	d.tally.tracked(e.consumer, uint64(e.n))
	w := &d.watch
	if w.timer != nil && w.every <= every {
		return
	}
	w.mark(d.nextTag, time.Now())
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

// checkAcks closes the channel if its client takes too long to acknowledge.
func (d *Deliveries) checkAcks() {
	d.mu.Lock()
	tags, _ := d.waitingFor()
	d.mu.Unlock()
	timeouts := make(map[ackTimeoutKey]time.Duration, len(tags))
	for p := range tags {
		timeouts[p] = d.timeoutOf(p)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.watch.timer == nil {
		return // the channel was closed meanwhile
	}
	tags, oldest := d.waitingFor()
	if oldest == 0 {
		d.watch = ackWatch{}
		return
	}
	d.watch.forget(oldest)
	now, every := time.Now(), maxAckCheck
	for p, tag := range tags {
		timeout, known := timeouts[p]
		if !known {
			every = minAckCheck // delivered while mu was released
			continue
		}
		if timeout > 0 && d.watch.age(tag, now) >= timeout {
			d.stopWatch()
			d.ch.owner.Fail(wire.Errorf(wire.PreconditionFailed, "delivery acknowledgement on channel %d timed out. Timeout value used: %d ms. "+
				"This timeout value can be configured, see consumers doc guide to learn more", d.ch.id, timeout.Milliseconds()))
			return
		}
		every = min(every, ackCheckInterval(timeout))
		if p.consumer != nil {
			p.consumer.every = ackCheckInterval(timeout)
		}
	}
	d.watch.mark(d.nextTag, now)
	d.watch.every = every
	d.watch.timer.Reset(every)
}

// stopWatch ends the watch. mu is held.
func (d *Deliveries) stopWatch() {
	if d.watch.timer != nil {
		d.watch.timer.Stop()
		d.watch = ackWatch{}
	}
}
