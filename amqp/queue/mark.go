package queue

import (
	"math/rand/v2"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
)

// deliveredMark maintains a stored upper bound on the serial numbers delivered. A crash forgets
// which messages were unacknowledged, but the mark preserves two guarantees. A persistent message
// that a consumer may have seen has the redelivered flag. No new message reuses a delivered offset,
// whose acknowledgement may still arrive.
//
// Therefore a persistent message is delivered only below the stored mark, and a transient one at
// most transientReach above it. After a restart new offsets begin beyond that. The mark is raised
// ahead of the deliveries, by a window that adapts to their rate. If the log cannot store a higher
// mark, deliveries wait.
//
// The runner owns it.
type deliveredMark struct {
	q       *Queue
	stored  uint64
	ordered uint64    // highest mark submitted to the log
	floor   uint64    // lowest mark that prevents the reuse of offsets, see reserveOffsets
	window  uint64    // how far the next mark is ahead of the deliveries
	pending bool      // a write is in flight, or a failed one waits for its retry
	asked   time.Time // of the last raise
	refused bool      // the last write failed
	missing bool      // recovery has found neither a mark nor a message, as after the loss of the store
	// Recovered messages with a serial number below redelivered have the redelivered flag.
	redelivered uint64
	refusalTold int64 // when a failed write was last reported, Unix milliseconds
	// restored is the highest serial number that a backup or a note flagged as redelivered. The
	// mark must be raised above it.
	restored uint64
	found    uint64 // the recovered mark; no later one is lower
	// note describes the stored block.DeliveredState. It is zero if there is none.
	note block.Desc
	// horizons replaces window in a replicated queue that can have consumers. It is nil otherwise.
	horizons *horizons
}

const (
	minMarkWindow = 4 << 10
	maxMarkWindow = 4 << 20
	// implicitMark is the mark of a queue for which none was stored.
	implicitMark = 4 << 10
	// transientReach is so large that queues of transient messages need a mark only now and then.
	transientReach = 1 << 20
	// farSerials is the start and the length of the range in which a queue begins that does not know
	// its earlier offsets. It ends far below firstTime.
	farSerials = 1 << 36
	// foreignDistance is how far from a queue's end an offset must be to count as one from before that.
	foreignDistance = 1 << 28
)

func newDeliveredMark(q *Queue) deliveredMark {
	return deliveredMark{q: q, stored: implicitMark, ordered: implicitMark, window: minMarkWindow}
}

// recover applies the stored mark. All recovered messages have serial numbers below found. It
// returns the first serial number for new messages.
func (m *deliveredMark) recover(r *block.Recovered, found uint64) (next uint64) {
	switch {
	case r.Mark > 0:
		m.stored, m.redelivered = r.Mark, r.Mark
	case !r.Clean:
		m.redelivered = min(implicitMark, found)
	default:
		m.stored = 0
	}
	m.found = r.Mark
	m.recoverNote(r)
	m.horizons = newHorizons(m.q)
	next = max(found, max(r.Mark, implicitMark)+transientReach)
	if o := &m.q.opts; found == 0 && (o.Settings.Frozen || r.Mark == 0 && !r.Clean && !o.Replicated) {
		// The mark may be lost with the queue's data, while other nodes hold deliveries.
		next, m.missing = max(next, farSerials+rand.Uint64N(farSerials)), true
	}
	return next
}

// least returns a mark above every message that clients may have seen.
func (m *deliveredMark) least() uint64 {
	if m.restored > 0 {
		return max(m.stored, m.found, m.restored+1)
	}
	return max(m.stored, m.found)
}

// reserveOffsets keeps the next leader of a replicated queue from reusing serial numbers below end.
// It is called before a block is deleted, because the mark does not cover messages that were never
// delivered. Replicas identify blocks by offset, and so does the state of dead letters in flight.
func (m *deliveredMark) reserveOffsets(end uint64) {
	if m.q.opts.Replicated {
		m.reserve(end)
	}
}

// reserve is reserveOffsets for any queue.
func (m *deliveredMark) reserve(end uint64) {
	if end <= transientReach {
		return
	}
	if m.floor = max(m.floor, end-transientReach); m.floor > m.ordered {
		m.order(max(m.floor, m.restored) + minMarkWindow)
	}
}

// deliverable returns the serial number below which messages may be delivered now. It raises the
// mark if offset, the first of the wanted messages, is close to that limit.
func (m *deliveredMark) deliverable(offset uint64, wanted int, persistent bool) uint64 {
	if m.horizons != nil {
		return m.horizons.deliverable(offset, wanted)
	}
	serial, limit, ahead := offset&serialMask, m.stored, m.window/2
	if !persistent {
		limit, ahead = m.stored+transientReach, transientReach/2
	}
	if !m.pending && serial+ahead >= limit {
		m.raise(serial)
	}
	return limit
}

// raise asks the log for a mark above serial.
func (m *deliveredMark) raise(serial uint64) {
	now := time.Now()
	if now.Sub(m.asked) < time.Second {
		m.window = min(m.window*2, maxMarkWindow)
	} else {
		m.window = max(m.window/2, minMarkWindow)
	}
	m.asked = now
	m.order(max(serial, m.ordered, m.restored, m.found) + m.window)
}

// order submits a mark to the log.
func (m *deliveredMark) order(mark uint64) {
	m.ordered, m.pending = mark, true
	if m.horizons != nil {
		m.horizons.write(false)
		return
	}
	// An engine that has recovered or moved has a higher mark than it has ordered. The log takes any.
	m.ordered = max(mark, m.least()+1)
	o := &markOp{q: m.q}
	o.op = block.Op{Kind: block.OpMark, Queue: m.q.opts.LogID, Mark: m.ordered, Owner: o}
	m.q.opts.Log.Submit(&o.op)
}

// cover raises the mark above a message that was restored as redelivered.
func (m *deliveredMark) cover(offset uint64) {
	m.restored = max(m.restored, offset&serialMask)
	if m.horizons != nil {
		m.horizons.see(offset)
		m.horizons.deliverable(offset, 1)
	} else if !m.pending && m.restored > 0 && m.restored >= m.stored && !m.q.life.ended() {
		m.raise(m.restored)
	}
}

type markOp struct {
	q  *Queue
	op block.Op
}

// Claim implements block.OpOwner.
func (o *markOp) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner. A failed write is retried after retryDelay.
func (o *markOp) Done(_ *block.Op, err error) {
	q := o.q
	if err == nil {
		q.post(&item{fn: func() {
			q.mark.stored, q.mark.pending, q.mark.refused = max(q.mark.stored, o.op.Mark), false, false
			q.mark.cover(0)
		}})
		return
	}
	if q.opts.Replicated {
		return // the epoch has ended, and deliveries with it
	}
	q.post(&item{fn: func() {
		if q.life.ended() {
			return
		}
		q.mark.refused, q.mark.ordered = true, q.mark.stored
		if q.due(&q.mark.refusalTold) {
			q.opts.Logger.Error("delivered mark could not be stored; deliveries wait for it", "queue", q.opts.Name, "queue_id", q.opts.ID, "error", err)
		}
		q.after(retryDelay, func() {
			q.mark.pending = false
			q.mark.cover(0)
		})
	}})
}
