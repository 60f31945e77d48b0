package queue

import (
	"math"
	"sync/atomic"
	"time"
)

// isolation keeps a message that ends its consumers from using up the delivery limit of the others
// that they hold. A message is isolated if it has used more than half of its limit and its last
// consumer was lost. Two rules then apply:
//
//   - It is delivered alone: to a consumer that holds nothing, and that gets nothing more until it has
//     settled it. Later messages do not overtake it.
//   - A lost consumer counts against only one message beyond half of its limit, see blame. That
//     covers the clients that hold several all the same: callers of basic.get, and consumers that
//     have outlasted batchPatience.
//
// Only attempts.lost is stored, so another engine applies the same rules. The runner owns isolation.
type isolation struct {
	q       *Queue
	waiting []*Consumer // those with awaitsIsolated; an entry may be stale
	blamed  uint64      // result of the last call of blame, or noOffset
	ticking bool        // the timer for review is running

	// worst and worstIndex name the message with attempts.lost that has failed most often, as far as
	// the queue knows. worst may be nil.
	worst      *memBlock
	worstIndex uint32
	used       atomic.Bool // worst was set at some time; any goroutine may read it
}

// restraint says why a consumer with room gets no message.
type restraint uint8

const (
	unrestrained   restraint = iota
	holdsIsolated            // it has an isolated message
	awaitsIsolated           // the next message is isolated, and the consumer has others
)

const (
	// batchPatience is for how many milliseconds a consumer that settles nothing is restrained. It may
	// be waiting for a full batch, so it is served as usual from then on.
	batchPatience = 30_000
	// reviewInterval bounds how long a consumer awaits an isolated message that has expired, or that
	// a higher priority has overtaken.
	reviewInterval = time.Second
	noOffset       = math.MaxUint64
)

// applies reports whether the queue isolates messages. With a limit of 0 there is no second attempt.
func (is *isolation) applies() bool {
	adopted := is.q.opts.Features.Isolates
	return is.q.set.DeliveryLimit > 0 && adopted != nil && adopted()
}

// half returns the most failures with which a message is treated as usual.
func (is *isolation) half() int64 { return is.q.set.DeliveryLimit / 2 }

// covers reports whether a message with these attempts is isolated.
func (is *isolation) covers(a attempts) bool {
	return a.lost && int64(a.failed) > is.half() && is.applies()
}

// admit returns how many of k messages with the attempts a may be added to c.batch now. If they are
// isolated, that is at most one, and the caller must deliver it.
func (is *isolation) admit(c *Consumer, a attempts, k int) int {
	if c.Receiver == nil || c.NoAck || c.batches || !is.covers(a) {
		return k
	}
	c.batchBytes = max(c.batchBytes, maxTurn) // ends the turn
	if c.unacked > 0 {
		is.restrain(c, awaitsIsolated)
		is.waiting = append(is.waiting, c)
		return 0
	}
	for _, other := range is.waiting {
		if other.restraint == awaitsIsolated {
			is.free(other)
		}
	}
	is.waiting = nil
	is.restrain(c, holdsIsolated)
	return 1
}

// restrain keeps messages from c, which is not in the ready ring.
func (is *isolation) restrain(c *Consumer, why restraint) {
	c.restraint = why
	if c.stillSince == 0 {
		c.stillSince = max(is.q.opts.steady(), 1)
	}
	is.reviewSoon()
}

// free ends the restraint of c.
func (is *isolation) free(c *Consumer) {
	c.restraint, c.stillSince = unrestrained, 0
	is.q.consumers.makeReady(c)
}

// settled follows a settlement of the restrained consumer c.
func (is *isolation) settled(c *Consumer) {
	if c.unacked <= 0 {
		is.free(c)
	} else {
		c.stillSince = max(is.q.opts.steady(), 1)
	}
}

// resume restrains a consumer that has returned with an isolated message among held.
func (is *isolation) resume(c *Consumer, held []Range) {
	if is.used.Load() && is.first(is.q.backlog.stillLive(held)) != noOffset {
		is.q.consumers.ready.remove(c)
		is.restrain(c, holdsIsolated)
	}
}

func (is *isolation) reviewSoon() {
	if is.ticking {
		return
	}
	is.ticking = true
	is.q.after(reviewInterval, func() {
		is.ticking = false
		is.review()
	})
}

// review applies batchPatience, and lets the consumers that await a message look at the queue again.
func (is *isolation) review() {
	now := is.q.opts.steady()
	is.waiting = nil
	for _, c := range is.q.consumers.list {
		switch {
		case c.restraint == unrestrained:
			c.stillSince = 0
			continue
		case now-c.stillSince >= batchPatience:
			c.batches = true
			is.free(c)
			continue
		case c.restraint == awaitsIsolated: // stillSince stays, in case the message is still next
			c.restraint = unrestrained
			is.q.consumers.makeReady(c)
		}
		is.reviewSoon()
	}
}

// blame prepares for the requeue of all that a lost consumer has held. It chooses the message that
// spares does not apply to: the only one, or else the isolated one that the consumer got first.
func (is *isolation) blame(held []Range) {
	switch {
	case len(held) == 1 && held[0].First == held[0].Last:
		is.blamed = held[0].First
	case is.used.Load():
		is.blamed = is.first(is.q.backlog.stillLive(held))
	default:
		is.blamed = noOffset
	}
}

// first returns the isolated message of list that has the highest priority and then the lowest offset,
// or noOffset.
func (is *isolation) first(list []Range) uint64 {
	first := uint64(noOffset)
	for _, r := range list {
		is.q.backlog.of(r.First).eachLive(r, func(b *memBlock, lo, hi uint32) {
			for i := lo; i <= hi && len(b.failures) > 0; i++ {
				offset := b.base + uint64(i)
				if is.covers(b.failures[i]) && (first == noOffset || precedes(offset, first)) {
					first = offset
				}
			}
		})
	}
	return first
}

// precedes reports whether the message at offset a has a higher priority than that at b, or the same
// and is older.
func precedes(a, b uint64) bool {
	if a>>subqueueShift != b>>subqueueShift {
		return a > b
	}
	return a < b
}

// spares reports whether the loss of its consumer is no failure of the message at offset.
func (is *isolation) spares(offset uint64, a attempts) bool {
	return int64(a.failed) > is.half() && offset != is.blamed
}

// note keeps worst up to date. Record i of b has just got attempts with lost set.
func (is *isolation) note(b *memBlock, i uint32) {
	if worst, ok := is.worstAttempts(); !ok || b.failures[i].failed > worst.failed {
		is.worst, is.worstIndex = b, i
		is.used.Store(true)
	}
}

// worstAttempts returns the attempts of worst. ok is false if that message is gone, or if a consumer
// has survived it since.
func (is *isolation) worstAttempts() (a attempts, ok bool) {
	b := is.worst
	if b == nil || b.dead || b.acked.has(is.worstIndex) {
		return a, false
	}
	a = b.attemptsOf(is.worstIndex)
	return a, a.lost
}

// Crashing returns a message that was blamed for the loss of a consumer while it was isolated, with
// its failed deliveries in Failures, and the queue's delivery limit. It returns nil if it knows of
// none. The record is empty if it cannot be read. It does not wake a queue that has lost no consumer.
func (q *Queue) Crashing() (m *Peeked, limit int64) {
	is := &q.isolation
	if !is.used.Load() {
		return nil, 0
	}
	q.callIfAlive(func() {
		// Its neighbours stay at one failure above half.
		if a, ok := is.worstAttempts(); ok && is.covers(a) && int64(a.failed) > is.half()+1 {
			m, limit = is.worst.describe(is.worstIndex, a.failed), q.set.DeliveryLimit
		}
	})
	q.readLooping(m)
	return m, limit
}
