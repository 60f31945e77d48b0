package frontend

import (
	"math"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
)

// A delivery with a lease (docs/leases.md) goes back to its queue when the lease ends. Only the
// client's node knows of leases. The queue sees an ordinary requeue, so a change of its leader does
// not affect them. checkAcks finds the deliveries that are due.

const (
	// leaseRest is how long a silent consumer gets nothing after it has lost a lease, so that other
	// consumers get the message first. That is enough to take back what a leader on another node has
	// sent ahead.
	leaseRest = time.Second
	// maxLateRuns bounds leases.late. Beyond it the oldest runs count as settled.
	maxLateRuns = 1 << 14
)

// leases is the state of a channel on which a lease was extended or has expired. Deliveries.mu
// guards it.
type leases struct {
	extended map[uint64]time.Time // the last extension, by outstanding tag
	// late has the tags that have expired and that the client has not settled. They refer to no
	// message, but still count against the prefetch limits.
	late unacked
	// forgotten is the highest tag that has left late although the client may still settle it. No tag
	// up to it is refused as unknown.
	forgotten uint64
	overdue   map[*Consumer]*overdue
}

// overdue is the state of a consumer that has late tags.
type overdue struct {
	late    int
	rests   time.Time // until then; zero once it has settled a delivery
	refused bool      // its queue waits for Wake
}

// leasing returns d.leases, which it creates if needed. mu is held.
func (d *Deliveries) leasing() *leases {
	if d.leases == nil {
		d.leases = &leases{extended: make(map[uint64]time.Time), overdue: make(map[*Consumer]*overdue)}
	}
	return d.leases
}

// room returns how many more deliveries c may get.
func (o *overdue) room(c *Consumer) int {
	switch {
	case o.late > 0 && time.Now().Before(o.rests):
		return 0
	case o.late == 0 || c.Prefetch == 0:
		return math.MaxInt
	}
	return max(0, c.Prefetch-int(c.unacked)-o.late)
}

// allow returns how many of n deliveries c may get. If they are fewer, freed returns c later.
func (l *leases) allow(c *Consumer, n int) int {
	o := l.overdue[c]
	if o == nil {
		return n
	}
	room := o.room(c)
	o.refused = o.refused || room < n
	return min(room, n)
}

// freed returns the refused consumers that have room again.
func (l *leases) freed() (wake []*Consumer) {
	for c, o := range l.overdue {
		if o.refused && o.room(c) > 0 {
			o.refused, wake = false, append(wake, c)
		}
		if o.late == 0 {
			delete(l.overdue, c)
		}
	}
	return wake
}

// lateOf returns the number of late tags of c. l may be nil.
func (l *leases) lateOf(c *Consumer) int {
	if l == nil || l.overdue[c] == nil {
		return 0
	}
	return l.overdue[c].late
}

// end forgets the leases of the tags [lo, hi], which c no longer holds. It also ends the rest of c.
func (l *leases) end(c *Consumer, lo, hi uint64) {
	for tag := lo; tag <= hi && len(l.extended) > 0; tag++ {
		delete(l.extended, tag)
	}
	if o := l.overdue[c]; o != nil {
		o.rests = time.Time{}
	}
}

// settleLate removes the late tags in [lo, hi], and returns how much of the channel's prefetch limit
// that frees. With again the client may settle them once more, as it does after a rollback.
func (l *leases) settleLate(lo, hi uint64, again bool, now time.Duration) (freed int) {
	l.late.settle(lo, hi, func(e *delivery, lo, hi uint64) {
		e.timeSettled(hi-lo+1, now)
		if again {
			l.forgotten = max(l.forgotten, hi)
		}
		if o, n := l.overdue[e.consumer], int(hi-lo+1); o != nil {
			o.late, o.rests = o.late-n, time.Time{}
			freed += n
		}
	})
	l.late.compact()
	return freed
}

// unknownTag returns the first tag of [lo, hi] that the client may not settle. mu is held.
func (d *Deliveries) unknownTag(lo, hi uint64) (tag uint64, ok bool) {
	for l := d.leases; ; lo = tag + 1 {
		tag, ok = d.unacked.gap(lo, hi)
		if !ok || l == nil || tag == 0 || tag > l.forgotten && !l.late.outstanding(tag) {
			return tag, ok
		}
	}
}

// dueTags returns the runs of tags whose leases are over. They may include settled tags. mu is held.
func (d *Deliveries) dueTags(limits map[ackTimeoutKey]ackLimit, now time.Time) (due []ackRun) {
	extended := d.leasing().extended
	d.unacked.oldest(func(e *delivery, tag uint64) bool {
		lease := limits[ackTimeoutKey{e.handle, e.consumer}].lease
		for ; lease > 0 && tag <= e.last() && d.watch.age(tag, now) >= lease; tag++ {
			if at, ok := extended[tag]; ok && now.Sub(at) < lease {
				continue
			}
			if n := len(due); n > 0 && due[n-1].hi+1 == tag {
				due[n-1].hi = tag
			} else {
				due = append(due, ackRun{lo: tag, hi: tag})
			}
		}
		return true
	})
	return due
}

// expiry has the queue offsets of deliveries whose leases have ended.
type expiry map[ackTimeoutKey]*offsets.Set

// expire makes the tags late whose leases are over. The caller passes the result to requeue. mu is
// held.
func (d *Deliveries) expire(limits map[ackTimeoutKey]ackLimit, now time.Time) expiry {
	l, ended := d.leasing(), make(expiry)
	for _, r := range d.dueTags(limits, now) {
		d.unacked.settle(r.lo, r.hi, func(e *delivery, lo, hi uint64) {
			c, n, key := e.consumer, hi-lo+1, ackTimeoutKey{e.handle, e.consumer}
			if ended[key] == nil {
				ended[key] = new(offsets.Set)
			}
			ended[key].Add(e.offsets(lo, hi))
			d.tally.settled(c, n)
			if !limits[key].releases {
				d.c.stats.leasesExpired.Add(n)
			}
			l.end(c, lo, hi)
			l.late.list = slices.Insert(l.late.list, l.late.from(lo), delivery{first: lo, n: uint32(n), left: uint32(n), consumer: c, sent: e.sent})
			if c != nil {
				c.times.period(d.age()).expired += n
				if l.overdue[c] == nil {
					l.overdue[c] = new(overdue)
				}
				l.overdue[c].late += int(n)
				l.overdue[c].rests = time.Now().Add(leaseRest)
				if limits[key].releases {
					l.overdue[c].suspend(c, lo, hi)
				}
			}
		})
	}
	if n := len(l.late.list) - maxLateRuns; n > l.late.off {
		d.limiter.used -= l.settleLate(1, l.late.list[n-1].last(), true, d.age())
	}
	// A message that was requeued while its leader was out of reach may be here again under a newer
	// tag. The end of the old tag's lease must not take it away.
	d.unacked.oldest(func(e *delivery, tag uint64) bool {
		for set := ended[ackTimeoutKey{e.handle, e.consumer}]; set != nil && tag <= e.last(); {
			end, _ := d.unacked.gap(tag, e.last())
			if end == 0 {
				end = e.last() + 1
			}
			if end > tag {
				set.Remove([]queue.Range{e.offsets(tag, end-1)})
			}
			tag = end + 1
		}
		return true
	})
	return ended
}

// requeue returns expired deliveries to their queues, as failed ones that keep their place. It needs
// nothing of the channel's goroutine, which may be blocked. mu is not held.
func (d *Deliveries) requeue(ended expiry) {
	if len(ended) == 0 {
		return
	}
	for key, set := range ended {
		d.giveBack(key, set, queue.Abandon, "the lease has ended")
	}
	time.AfterFunc(leaseRest, func() {
		d.mu.Lock()
		wake := d.release(0)
		d.mu.Unlock()
		wakeAll(wake)
	})
}

func (d *Deliveries) giveBack(key ackTimeoutKey, set *offsets.Set, how queue.Outcome, why string) {
	s := &queue.Settlement{Handle: key.handle, Outcome: how, Ranges: set.Take()}
	if key.consumer != nil {
		s.Consumer = &key.consumer.Consumer
	}
	for _, r := range s.Ranges {
		d.traceSettled(key.handle, key.consumer, r, s.Outcome, why)
	}
	key.handle.Settle(s)
}
