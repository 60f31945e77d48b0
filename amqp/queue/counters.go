package queue

import (
	"cmp"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/msgstat"
)

// counters is a copy of the queue's stats that monitoring reads without waking the runner. The
// runner updates it once a round, not for each message. A reader may see values from two rounds.
type counters struct {
	ready, unacked, delayed, deadLetters, consumers, resident, unused atomic.Int64

	totals [msgstat.QueueKinds]atomic.Uint64
	shown  totals // the runner's copy of totals
	// sampled is the sum of totals at the last Sample. active is when Sample last saw it grow.
	sampled, active atomic.Int64
	// saturated is a stopwatch in one word, see Saturated. Bit 0 is set while it runs. The other
	// bits hold the milliseconds so far, minus the time of the start while it runs.
	saturated atomic.Int64

	summary     atomic.Pointer[summary] // see LastContents; may be nil
	summarizing atomic.Bool             // a request for a new summary is in the inbox
}

// totals counts message events since this node began to lead the queue.
type totals [msgstat.QueueKinds]uint64

// DiscardCounts counts the fate of discarded messages. Many queues may share it.
type DiscardCounts struct {
	// Dropped counts, by reason, those for which there was no dead-letter exchange.
	Dropped [deadletter.DeliveryLimit + 1]atomic.Uint64
	// Confirmed counts the dead letters that all their targets accepted under Settings.AtLeastOnce.
	Confirmed atomic.Uint64
}

// countDiscarded counts messages that leave the queue without an acknowledgement.
func (q *Queue) countDiscarded(reason deadletter.Reason, runs []run) {
	kind, n := msgstat.Discarded, 0
	if reason == deadletter.Rejected || reason == deadletter.DeliveryLimit {
		kind = msgstat.GivenUp
	}
	for _, r := range runs {
		n += int(r.hi - r.lo + 1)
		q.fates.discarded(reason, r)
	}
	q.totals[kind] += uint64(n)
	q.books.discarded(reason, runs)
	q.countDropped(reason, n)
}

// countDropped counts n messages as dropped unless the queue has a dead-letter exchange.
func (q *Queue) countDropped(reason deadletter.Reason, n int) {
	if c := q.opts.Discards; c != nil && n > 0 && !q.set.DeadLetters {
		c.Dropped[reason].Add(uint64(n))
	}
}

// publish updates c on the runner. It skips unchanged values, because a store would invalidate the
// readers' cache line.
func (c *counters) publish(q *Queue) {
	q.waits.publish()
	set(&c.ready, int64(q.backlog.readyN))
	set(&c.unacked, int64(q.backlog.unackedN))
	set(&c.delayed, int64(q.retries.count))
	set(&c.deadLetters, int64(q.deadLetters.shown()))
	set(&c.resident, q.pager.resident)
	if q.totals != c.shown {
		for i, n := range q.totals {
			if n != c.shown[i] {
				c.totals[i].Store(n)
			}
		}
		c.shown = q.totals
	}
	if n := int64(len(q.consumers.list)); c.consumers.Load() != n {
		c.consumers.Store(n)
		since := int64(0)
		if n == 0 {
			since = q.opts.Now()
		}
		c.unused.Store(since)
	}
	switch watch, waits := c.saturated.Load(), q.waitsForConsumers(); {
	case waits && watch&1 == 0:
		c.saturated.Store((watch>>1-q.opts.steady())<<1 | 1)
	case !waits && watch&1 == 1:
		c.saturated.Store((watch>>1 + q.opts.steady()) << 1)
	}
}

// waitsForConsumers reports whether dispatch has left messages only because no consumer has room.
func (q *Queue) waitsForConsumers() bool {
	if q.throttle.holdsBack() {
		return false
	}
	return q.backlog.readyN > 0 && len(q.consumers.list) > 0 && !q.stalled && q.may(expectConsumers) &&
		(!q.withholds() || q.backlog.deliverable()) && (q.groups == nil || q.consumers.ready.empty())
}

// Saturated returns the total milliseconds during which the queue had consumers, and ready messages
// for which none of them had room. It does not wake the runner.
func (q *Queue) Saturated() int64 {
	watch := q.counters.saturated.Load()
	if watch&1 == 1 {
		return watch>>1 + q.opts.steady()
	}
	return watch >> 1
}

func set(to *atomic.Int64, n int64) {
	if to.Load() != n {
		to.Store(n)
	}
}

// Counters returns the Status as of the runner's last round, without waiting. It is zero for an
// engine that has ended.
func (q *Queue) Counters() Status {
	c := &q.counters
	return Status{Ready: int(c.ready.Load()), Unacked: int(c.unacked.Load()), Delayed: int(c.delayed.Load()), DeadLetters: int(c.deadLetters.Load()), Consumers: int(c.consumers.Load()), Resident: c.resident.Load()}
}

// Totals returns the event counts as of the runner's last round.
func (q *Queue) Totals() (t msgstat.Counts) {
	for i := range msgstat.QueueKinds {
		t[i] = q.counters.totals[i].Load()
	}
	return t
}

// Sample reports whether Totals has grown since the previous call. If so it records now, in Unix
// milliseconds, for LastActive. It also refreshes Waits. Calls must not overlap.
func (q *Queue) Sample(now int64) (changed bool) {
	q.waits.requestSurvey()
	sum := q.counters.sum()
	if sum == q.counters.sampled.Load() {
		return false
	}
	q.counters.sampled.Store(sum)
	q.counters.active.Store(now)
	return true
}

func (c *counters) sum() (n int64) {
	for i := range c.totals {
		n += int64(c.totals[i].Load())
	}
	return n
}

// LastActive returns when Sample last found that something had happened, or the current time if
// more has happened since. It is in Unix milliseconds; 0 means never.
func (q *Queue) LastActive() int64 {
	if q.counters.sum() != q.counters.sampled.Load() {
		return q.opts.Now()
	}
	return q.counters.active.Load()
}

// UnusedSince returns when the last consumer left, in Unix milliseconds; 0 if there are consumers,
// or there were none since the queue was started on this node.
func (q *Queue) UnusedSince() int64 { return q.counters.unused.Load() }

// Contents summarizes the messages of a queue. The share of a block is estimated if some of its
// messages are gone, or if it mixes persistent and transient ones.
type Contents struct {
	ReadyBytes, UnackedBytes       int64 // of bodies
	Persistent, Resident           int   // messages; resident ones are in memory
	PersistentBytes, ResidentBytes int64 // of their bodies
	LetterBytes                    int64 // of the bodies of dead letters that wait
	// Returned counts the ready messages that were requeued. High counts the other ready messages
	// that wait at a priority above 4.
	Returned, High int
	// ByPriority counts the other ready messages by subqueue.priority, if there are several.
	ByPriority map[uint32]uint64
	// NextDelayed and LastDelayed are when delayed messages are due, in Unix milliseconds, or 0.
	NextDelayed, LastDelayed int64
	// ActiveGroups counts the message groups that are blocked or have messages that were passed
	// over, and HeldBack those messages. It may include some that have expired or were dropped.
	ActiveGroups, HeldBack int
	IndexFull              bool // see GroupReport
}

// Contents computes the summary on the runner, so that the message path need not maintain it. It
// does not wake an empty queue.
func (q *Queue) Contents() (c Contents) {
	if n := q.Counters(); n.Ready+n.Unacked+n.Delayed+n.DeadLetters == 0 {
		return c
	}
	q.callIfAlive(func() {
		c = q.contents()
		q.waits.survey(false)
	})
	return c
}

// summary is the Contents of a queue, with the counters at the time that they were computed.
type summary struct {
	status   Status
	events   int64 // sum of Totals
	contents Contents
}

// LastContents returns the last summary that it requested and the Status of that moment, or zeros
// if there is none or the queue is empty. If the queue has changed since, it requests a new summary
// for the next call. It never waits.
func (q *Queue) LastContents() (Status, Contents) {
	c, now := &q.counters, q.Counters()
	if now.Ready+now.Unacked+now.Delayed+now.DeadLetters == 0 {
		c.summary.Store(nil)
		return Status{}, Contents{}
	}
	last := cmp.Or(c.summary.Load(), &summary{})
	if (last.status != now || last.events != c.sum()) && !c.summarizing.Swap(true) {
		q.post(&item{fn: func() {
			if !q.life.ended() {
				c.publish(q)
				c.summary.Store(&summary{q.Counters(), c.sum(), q.contents()})
			}
			c.summarizing.Store(false)
		}})
	}
	return last.status, last.contents
}

// contents walks the queue's blocks. It runs on the runner.
func (q *Queue) contents() (c Contents) {
	c.ReadyBytes = q.backlog.sumReady()
	c.NextDelayed, c.LastDelayed = q.retries.span()
	if gs := q.groups; gs != nil {
		c.ActiveGroups, c.HeldBack, c.IndexFull = gs.known.n, min(gs.listed, q.backlog.readyN), gs.full()
	}
	if q.deadLetters.count > 0 {
		c.LetterBytes = q.backlog.sumLetters()
	}
	for _, l := range q.backlog.subqueues {
		l.eachReady(func(b *memBlock, lo, hi uint32) {
			if b.base+uint64(lo) < l.curOff {
				c.Returned += int(hi - lo + 1)
			} else if len(q.backlog.subqueues) > 1 {
				c.addFresh(l.priority(), int(hi-lo+1))
			}
		})
		if l.idx.len() > 0 {
			l.eachLive(Range{l.idx.at(0).base, l.next - 1}, c.add)
		}
	}
	c.UnackedBytes = max(c.UnackedBytes-c.ReadyBytes-c.LetterBytes-q.retries.sumBodies(), 0)
	return c
}

func (c *Contents) addFresh(priority uint8, n int) {
	if c.ByPriority == nil {
		c.ByPriority = make(map[uint32]uint64)
	}
	if c.ByPriority[uint32(priority)] += uint64(n); priority >= highPriority {
		c.High += n
	}
}

// add counts the records [lo, hi] of b, whether or not they are ready.
func (c *Contents) add(b *memBlock, lo, hi uint32) {
	n := int(hi - lo + 1)
	bodies := bodiesOf(b, lo, n)
	c.UnackedBytes += bodies
	c.Persistent += n * int(b.persistent) / int(b.count)
	c.PersistentBytes += bodies * int64(b.persistent) / int64(b.count)
	if b.inMemory() > 0 {
		c.Resident += n
		c.ResidentBytes += bodies
	}
}
