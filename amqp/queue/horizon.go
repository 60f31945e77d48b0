package queue

import (
	"time"

	"github.com/brokerd/brokerd/amqp/block"
)

// horizons keeps the delivered mark of a replicated queue close to its deliveries. Consumers outlive
// a failover, and may give no second try to a message that is flagged as redelivered.
//
// Each subqueue delivers only below its own committed horizon. The horizons are stored as a
// block.DeliveredState with every mark, and the next leader flags what lies below them. A horizon runs ahead
// by a window that follows the rate of deliveries, and moves back when they pause. The mark itself
// never moves back, because it also prevents the reuse of offsets.
//
// The runner owns it.
type horizons struct {
	q      *Queue
	of     []horizon // by subqueue
	writes int       // in flight
	timing bool      // retreat is scheduled
}

// horizon holds serial numbers of one subqueue.
type horizon struct {
	stored  uint64 // deliveries stay below it; no write in flight has a lower one
	ordered uint64 // the last one submitted to the log
	seen    uint64 // above all that clients may have seen, from any engine
	window  uint64
	raised  int64 // when stored last rose, Unix milliseconds
}

const (
	minHorizonWindow = 32
	// maxHorizonDemand bounds the room that is assumed of consumers without a prefetch limit.
	maxHorizonDemand = 4 << 10
	// horizonPace is the least time in milliseconds that a write should last for.
	horizonPace = 25
	// horizonRest is the time in milliseconds after which an unused window is taken back.
	horizonRest = 250
)

// newHorizons starts from the recovered mark. It returns nil for a queue that needs none.
func newHorizons(q *Queue) *horizons {
	if o := &q.opts; !o.Replicated || o.Delays || o.Router.Forward != nil || o.Service != nil {
		return nil
	}
	hs := &horizons{q: q}
	for _, l := range q.backlog.subqueues {
		h := horizon{stored: q.mark.stored, ordered: q.mark.stored, seen: q.mark.redelivered, window: minHorizonWindow}
		for i := range l.idx.len() {
			if b := l.idx.at(i); b.redelivered != nil {
				b.redelivered.each(0, b.count-1, func(_, hi uint32) { h.seen = max(h.seen, b.base&serialMask+uint64(hi)+1) })
			}
		}
		hs.of = append(hs.of, h)
	}
	return hs
}

// deliverable implements deliveredMark.deliverable.
func (hs *horizons) deliverable(offset uint64, wanted int) uint64 {
	h := &hs.of[offset>>subqueueShift]
	if hs.advance(h, offset&serialMask+uint64(min(wanted, maxHorizonDemand))) {
		hs.write(false)
	}
	return h.stored
}

// anticipate is called before new messages of l go to the log. If consumers are waiting for them, the
// horizon shares their commit, so that it delays no delivery.
func (hs *horizons) anticipate(l *subqueue) {
	h, from := &hs.of[l.number()], max(l.committed, l.curOff)
	if h.covers(l.next&serialMask) || hs.q.backlog.deliverable() || !hs.q.may(expectConsumers) {
		return
	}
	wanted := hs.q.consumers.ready.credit(int(min(l.next-from, maxHorizonDemand)), maxCredit)
	if wanted > 0 && hs.advance(h, from&serialMask+uint64(wanted)) {
		hs.write(true)
		l.closeSegment() // a new op must follow the lazy one
	}
}

// see records that a client may have seen the message at offset. hs may be nil.
func (hs *horizons) see(offset uint64) {
	if hs != nil {
		h := &hs.of[offset>>subqueueShift]
		h.seen = max(h.seen, offset&serialMask+1)
	}
}

// covers reports whether half a window is left beyond end.
func (h *horizon) covers(end uint64) bool { return end+h.window/2 <= h.ordered }

// advance makes h cover end, and reports whether that needs a write.
func (hs *horizons) advance(h *horizon, end uint64) bool {
	if h.covers(end) {
		return false
	}
	switch lasted := hs.q.opts.steady() - h.raised; {
	case h.stored < h.ordered, lasted < horizonPace, lasted < horizonRest && end > h.stored:
		h.window = min(h.window*2, maxMarkWindow)
	case lasted > 4*horizonPace:
		h.window = max(h.window/2, minHorizonWindow)
	}
	h.ordered = max(h.ordered, end+h.window)
	return true
}

// retreat takes back the windows that deliveries have stopped using. A lower horizon applies before
// the log has it, so the committed one covers all deliveries either way.
func (hs *horizons) retreat() {
	hs.timing = false
	if hs.q.life.ended() || hs.writes > 0 {
		return
	}
	moved := false
	for i := range hs.of {
		if h := &hs.of[i]; hs.far(i) && hs.q.opts.steady()-h.raised >= horizonRest {
			h.window, moved = minHorizonWindow, true
			h.stored = hs.reached(i) + h.window
			h.ordered = h.stored
		}
	}
	if moved {
		hs.write(true)
	}
	hs.watch()
}

// reached returns where the deliveries of subqueue i continue. A horizon never moves back beyond
// that, or a consumer that seldom has room would need a new commit at each try, and miss its turn.
func (hs *horizons) reached(i int) uint64 {
	return max(hs.of[i].seen, hs.q.backlog.subqueues[i].curOff&serialMask)
}

func (hs *horizons) far(i int) bool { return hs.of[i].stored > hs.reached(i)+2*minHorizonWindow }

// watch schedules retreat if a horizon is far ahead.
func (hs *horizons) watch() {
	for i := range hs.of {
		if !hs.timing && hs.far(i) {
			hs.timing = true
			hs.q.after(horizonRest*time.Millisecond, hs.retreat)
		}
	}
}

// write submits the horizons, with a mark that is not below any of them.
func (hs *horizons) write(lazy bool) {
	m, o := &hs.q.mark, &horizonOp{hs: hs}
	for i, h := range hs.of {
		if first, end := uint64(i)<<subqueueShift, max(h.ordered, h.seen); end > 0 {
			o.below, m.ordered = append(o.below, Range{first, first + end - 1}), max(m.ordered, end)
		}
	}
	op := markWithNote(hs.q.opts.LogID, m.ordered, o.below, m.note)
	op.Lazy, op.Owner = lazy, o
	m.note, m.pending = op.With[0].Desc, true
	hs.writes++
	hs.q.opts.Log.Submit(op)
}

// horizonOp owns an op of horizons.write.
type horizonOp struct {
	hs    *horizons
	below []Range
}

// Claim implements block.OpOwner.
func (o *horizonOp) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner.
func (o *horizonOp) Done(op *block.Op, err error) {
	if err != nil {
		return // the epoch has ended, and deliveries with it
	}
	hs, q := o.hs, o.hs.q
	q.post(&item{fn: func() {
		hs.writes--
		q.mark.stored, q.mark.pending = op.Mark, hs.writes > 0
		for _, r := range o.below {
			h := &hs.of[r.First>>subqueueShift]
			if end := min(r.Last&serialMask+1, h.ordered); end > h.stored {
				h.stored, h.raised = end, q.opts.steady()
			}
		}
		hs.watch()
	}})
}
