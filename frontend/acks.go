package frontend

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/scratch"
)

// ackRun is a run of consecutive delivery tags that the client settled in the same way.
type ackRun struct {
	lo, hi   uint64
	multiple bool
	outcome  queue.Outcome
	method   wire.MethodKey
}

// heldAck is an acknowledgement resolved to its queue. In a transaction it waits for the commit.
type heldAck struct {
	handle   queue.Handle
	consumer *Consumer
	outcome  queue.Outcome
	lo, hi   uint64 // delivery tags
	offset   uint64 // queue offset of the delivery lo
}

// maxAckRuns is the number of runs at which Settle applies them.
const maxAckRuns = 1024

var (
	spareAcks    = scratch.Slices[ackRun]{Kept: 8, Reused: 2 * maxAckRuns}
	spareHeld    = scratch.Slices[heldAck]{Kept: 4, Reused: 2 * maxAckRuns}
	spareSettled = scratch.Slices[*queue.Settlement]{Kept: 16, Reused: 2 * maxAckRuns}
)

// Settle records the client's outcome for a delivery; with multiple, for all up to tag, and for all
// if tag is 0. It takes effect with Apply or Channel.Flush. Errors name the method k, which may be
// 0.
func (d *Deliveries) Settle(tag uint64, multiple bool, o queue.Outcome, k wire.MethodKey) error {
	if n := len(d.acks); n > 0 && !multiple && tag != 0 {
		if l := &d.acks[n-1]; !l.multiple && l.hi+1 == tag && l.outcome == o && l.method == k {
			l.hi = tag
			return nil
		}
	}
	d.acks = append(spareAcks.Ready(d.acks), ackRun{lo: tag, hi: tag, multiple: multiple, outcome: o, method: k})
	if len(d.acks) >= maxAckRuns {
		return d.Apply()
	}
	return nil
}

// Apply checks the outcomes recorded by Settle and frees their share of the channel's prefetch
// limit. The queues learn of them at the next Channel.Flush. A tag that is not outstanding fails
// with 406, and later outcomes are dropped.
func (d *Deliveries) Apply() error {
	if len(d.acks) == 0 {
		return nil
	}
	d.mu.Lock()
	var failure error
	freed := 0
	for _, a := range d.acks {
		n, err := d.applyRun(a)
		freed += n
		if err != nil {
			failure = err
			break
		}
	}
	d.acks = spareAcks.Empty(d.acks)
	d.unlockAndFree(freed)
	return failure
}

// unlockAndFree unlocks mu and makes room for n more deliveries. Under a prefetch limit of the
// channel, the queues first learn of requeues, or they would fill the room with later messages.
func (d *Deliveries) unlockAndFree(n int) {
	if d.limiter.limit > 0 && slices.ContainsFunc(d.settled, func(s *queue.Settlement) bool { return s.Outcome.Requeues() }) {
		d.mu.Unlock()
		d.push(false)
		d.mu.Lock()
	}
	wake := d.release(n)
	d.mu.Unlock()
	wakeAll(wake)
}

// applyRun settles one run and returns the result of settleRange. mu is held.
func (d *Deliveries) applyRun(a ackRun) (int, error) {
	lo, hi := a.lo, a.hi
	unknown := func(tag uint64) error {
		return wire.Errorf(wire.PreconditionFailed, "unknown delivery tag %d", tag).WithMethod(a.method)
	}
	switch {
	case a.multiple && hi == 0: // everything
		lo, hi = 1, d.nextTag-1
	case a.multiple:
		if _, ok := d.unknownTag(hi, hi); ok {
			return 0, unknown(hi)
		}
		lo = 1
	default:
		tag, ok := d.unknownTag(lo, hi)
		if ok && tag == lo {
			return 0, unknown(tag)
		}
		if ok { // those before it are fine
			return d.settleRange(lo, tag-1, a.outcome, d.tx), unknown(tag)
		}
	}
	return d.settleRange(lo, hi, a.outcome, d.tx), nil
}

// settleRange settles the outstanding tags in [lo, hi], or with held keeps them for the commit. It
// returns how much of the channel's prefetch limit that frees. mu is held.
func (d *Deliveries) settleRange(lo, hi uint64, o queue.Outcome, held bool) (n int) {
	now := d.age()
	if d.leases != nil {
		n = d.leases.settleLate(lo, hi, held, now)
	}
	d.unacked.settle(lo, hi, func(e *delivery, lo, hi uint64) {
		d.tally.settled(e.consumer, hi-lo+1)
		e.timeSettled(hi-lo+1, now)
		if d.leases != nil {
			d.leases.end(e.consumer, lo, hi)
		}
		h := heldAck{e.handle, e.consumer, o, lo, hi, e.offset + lo - e.first}
		if held {
			d.held = append(spareHeld.Ready(d.held), h)
			return
		}
		n += h.count()
		d.add(h)
	})
	return n
}

// count returns the number of deliveries that count against the channel's prefetch limit.
func (h *heldAck) count() int {
	if h.consumer == nil {
		return 0
	}
	return int(h.hi - h.lo + 1)
}

// release makes room for n more deliveries and forgets settled ones, unless a transaction may bring
// them back. It returns the consumers to wake. mu is held.
func (d *Deliveries) release(n int) []*Consumer {
	if len(d.held) == 0 {
		d.unacked.compact()
	}
	wake := d.limiter.release(n)
	d.watchClaims()
	if d.leases != nil {
		return append(wake, d.leases.freed()...)
	}
	return wake
}

// joinable is the number of recent settlements that add searches.
const joinable = 16

// keepOrder reports whether two settlements must reach their queue in order. Any outcome but Ack can
// make a dead letter, but a client abandons all its deliveries at once.
func keepOrder(a, b queue.Outcome) bool {
	return a != queue.Ack && b != queue.Ack && (a != queue.Abandon || b != queue.Abandon)
}

// add queues a settlement for push, merging it into a recent one if possible.
func (d *Deliveries) add(h heldAck) {
	r := h.offsets()
	var by *queue.Consumer
	if h.consumer != nil {
		by = &h.consumer.Consumer
	}
	d.tally.outcome(h.outcome, h.hi-h.lo+1)
	d.traceSettled(h.handle, h.consumer, r, h.outcome, "")
	for i := len(d.settled) - 1; i >= max(0, len(d.settled)-joinable); i-- {
		s := d.settled[i]
		if s.Outcome != h.outcome || s.Handle != h.handle || s.Consumer != by {
			if s.Handle == h.handle && keepOrder(s.Outcome, h.outcome) {
				break
			}
			continue
		}
		if m := len(s.Ranges); s.Ranges[m-1].Last+1 == r.First {
			s.Ranges[m-1].Last = r.Last
		} else {
			s.Ranges = append(s.Ranges, r)
		}
		return
	}
	d.settled = append(spareSettled.Ready(d.settled), &queue.Settlement{Handle: h.handle, Consumer: by, Outcome: h.outcome, Ranges: []queue.Range{r}})
}

func (d *Deliveries) traceSettled(h queue.Handle, c *Consumer, r queue.Range, o queue.Outcome, detail string) {
	if d.recorded() {
		d.recordSettled(d.holderOf(h, c), r, o, detail)
	}
	if list := d.c.srv.tracers.Load(); list != nil {
		for _, t := range *list {
			t.settled(h.ID(), r, o)
		}
	}
}

func (h *heldAck) offsets() queue.Range {
	return queue.Range{First: h.offset, Last: h.offset + h.hi - h.lo}
}

// flush applies the recorded outcomes and pushes them to the queues. An error fails the channel.
// With inline the caller may run an idle queue itself.
func (d *Deliveries) flush(inline bool) {
	if err := d.Apply(); err != nil {
		d.ch.owner.Fail(err)
	}
	d.push(inline && len(d.settled) == 1)
}

// Push passes the results of SettleRange to the queues. Unlike Channel.Flush, the two may run while
// another goroutine publishes or starts a consumer on the channel.
func (d *Deliveries) Push() { d.push(false) }

func (d *Deliveries) push(inline bool) {
	if len(d.settled) == 0 {
		return
	}
	var classic, quorum, rejected uint64
	for i, s := range d.settled {
		n := uint64(0)
		for _, r := range s.Ranges {
			n += r.Last - r.First + 1
		}
		switch {
		case s.Outcome != queue.Ack:
			rejected += n
			d.noteRejection(s)
		case s.Consumer != nil && s.Consumer.Stream != nil:
			d.c.stats.stream.settled.add(msgstat.Acknowledged, n)
		case d.settlesQuorum(s):
			quorum += n
		default:
			classic += n
		}
		if s.Outcome == queue.Ack {
			d.ch.partners.countQueue(s.Handle, msgstat.Acknowledged, n)
		}
		s.Inline, s.More = inline, inline && d.ch.more
		s.Handle.Settle(s)
		d.settled[i] = nil
	}
	d.settled = spareSettled.Empty(d.settled)
	d.c.stats.classic.settled.add(msgstat.Acknowledged, classic)
	d.c.stats.quorum.settled.add(msgstat.Acknowledged, quorum)
	d.c.stats.read.add(msgstat.Rejected, rejected)
}

// Recover requeues all unsettled deliveries with the outcome Abandon or Release. It acts at once,
// even in a transaction, and leaves the transaction's acknowledgements alone.
func (d *Deliveries) Recover(how queue.Outcome) {
	d.flush(false)
	d.mu.Lock()
	d.unlockAndFree(d.settleRange(1, d.nextTag-1, how, false))
	d.push(false)
}

// SelectTx makes acknowledgements wait for Publisher.Commit.
func (d *Deliveries) SelectTx() { d.tx = true }

// commit pushes the transaction's acknowledgements. b completes only after every queue has made
// them durable.
func (d *Deliveries) commit(b *queue.Batch) {
	d.mu.Lock()
	freed := 0
	for _, h := range d.held {
		freed += h.count()
		d.add(h)
	}
	d.held = spareHeld.Empty(d.held)
	d.mu.Unlock()
	type line struct { // settlements with the same key complete in order
		handle queue.Handle
		by     *queue.Consumer
	}
	last := make(map[line]*queue.Settlement)
	for _, s := range d.settled {
		last[line{s.Handle, s.Consumer}] = s
	}
	failed := func(error) { b.Refuse(b.First) }
	for _, s := range d.settled {
		if s.Failed = failed; last[line{s.Handle, s.Consumer}] == s {
			b.Add()
			s.Done = b.Done
		}
	}
	d.push(false)
	d.mu.Lock()
	d.unlockAndFree(freed)
}

// rollback makes the deliveries of the transaction's acknowledgements unacknowledged again.
func (d *Deliveries) rollback() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, h := range d.held {
		d.unacked.unsettle(h.lo, h.hi)
		d.tally.tracked(h.consumer, h.hi-h.lo+1)
		d.resumeLeases(h)
	}
	d.held = spareHeld.Empty(d.held)
}
