package frontend

import (
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
)

// ackRun is a run of acknowledgements as they came from the client.
type ackRun struct {
	lo, hi   uint64
	multiple bool
	outcome  queue.Outcome
	method   wire.MethodKey
}

// heldAck is an acknowledgement that waits for tx.commit.
type heldAck struct {
	handle   queue.Handle
	consumer *Consumer
	outcome  queue.Outcome
	lo, hi   uint64 // delivery tags
	offset   uint64 // of lo
}

// ack, nack and reject gather what the client sends; flush, or the next method that may wait, carries it out.

// A client that requeues with basic.nack has nothing against the message, one that does it with basic.reject has: queues with retries may tell them
// apart (docs/behaviour.md 11.19).

// maxAckRuns bounds what gather keeps.
const maxAckRuns = 1024

// Settle records the client's outcome for a delivery; with multiple, for all up to tag, and for all
// if tag is 0. It takes effect with Apply or Channel.Flush. Errors name the method k, which may be 0.
func (d *Deliveries) Settle(tag uint64, multiple bool, o queue.Outcome, k wire.MethodKey) error {
	if n := len(d.acks); n > 0 && !multiple && tag != 0 {
		if l := &d.acks[n-1]; !l.multiple && l.hi+1 == tag && l.outcome == o && l.method == k {
			l.hi = tag
			return nil
		}
	}
	d.acks = append(d.acks, ackRun{lo: tag, hi: tag, multiple: multiple, outcome: o, method: k})
	if len(d.acks) >= maxAckRuns {
		return d.Apply()
	}
	return nil
}

// Apply carries out the gathered acknowledgements. The error is a 406 for a tag that is not outstanding; what came after it
// is dropped.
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
	d.acks = d.acks[:0]
	wake := d.release(freed)
	d.mu.Unlock()
	wakeAll(wake)
	return failure
}

// applyRun settles one run; n is how many deliveries of consumers the queues will hear of. mu is held.
func (d *Deliveries) applyRun(a ackRun) (int, error) {
	lo, hi := a.lo, a.hi
	unknown := func(tag uint64) error {
		return wire.Errorf(wire.PreconditionFailed, "unknown delivery tag %d", tag).WithMethod(a.method)
	}
	switch {
	case a.multiple && hi == 0: // everything
		lo, hi = 1, d.nextTag-1
	case a.multiple:
		if !d.unacked.outstanding(hi) {
			return 0, unknown(hi)
		}
		lo = 1
	default:
		tag, ok := d.unacked.gap(lo, hi)
		if ok && tag == lo {
			return 0, unknown(tag)
		}
		if ok { // those before it are fine
			return d.settleRange(lo, tag-1, a.outcome, d.tx), unknown(tag)
		}
	}
	return d.settleRange(lo, hi, a.outcome, d.tx), nil
}

// settleRange settles what is outstanding in [lo, hi], or notes that for commit when held is set. n is how many deliveries of
// consumers the queues will hear of. mu is held.
func (d *Deliveries) settleRange(lo, hi uint64, o queue.Outcome, held bool) (n int) {
	d.unacked.settle(lo, hi, func(e *delivery, lo, hi uint64) {
		d.tally.settled(e.consumer, hi-lo+1)
		h := heldAck{e.handle, e.consumer, o, lo, hi, e.offset + lo - e.first}
		if held {
			d.held = append(d.held, h)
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

// release makes room for n more deliveries and forgets settled ones, unless a transaction may bring them back. It returns the
// consumers to wake. mu is held.
func (d *Deliveries) release(n int) []*Consumer {
	if len(d.held) == 0 {
		d.unacked.compact()
	}
	return d.limiter.release(n)
}

// joinable is how many settlements are looked at for one that another acknowledgement belongs to.
const joinable = 16

// add puts a settlement in line for its queue, joining it to a recent one if they belong together: in which order different
// messages are settled makes no difference.
func (d *Deliveries) add(h heldAck) {
	r := h.offsets()
	var by *queue.Consumer
	if h.consumer != nil {
		by = &h.consumer.Consumer
	}
	d.tally.outcome(h.outcome, h.hi-h.lo+1)
	if list := d.c.srv.tracers.Load(); list != nil {
		for _, t := range *list {
			t.settled(h.handle.ID(), r, h.outcome)
		}
	}
	for i := len(d.settled) - 1; i >= max(0, len(d.settled)-joinable); i-- {
		s := d.settled[i]
		if s.Outcome != h.outcome || s.Handle != h.handle || s.Consumer != by {
			continue
		}
		if m := len(s.Ranges); s.Ranges[m-1].Last+1 == r.First {
			s.Ranges[m-1].Last = r.Last
		} else {
			s.Ranges = append(s.Ranges, r)
		}
		return
	}
	d.settled = append(d.settled, &queue.Settlement{Handle: h.handle, Consumer: by, Outcome: h.outcome, Ranges: []queue.Range{r}})
}

func (h *heldAck) offsets() queue.Range {
	return queue.Range{First: h.offset, Last: h.offset + h.hi - h.lo}
}

// flush carries out what was gathered and pushes it to the queues. An error closes the channel. With inline the caller has time to run
// a queue.
func (d *Deliveries) flush(inline bool) {
	if err := d.Apply(); err != nil {
		d.ch.owner.Fail(err)
	}
	d.push(inline && len(d.settled) == 1)
}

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
		case d.settlesQuorum(s):
			quorum += n
		default:
			classic += n
		}
		s.Inline = inline
		s.Handle.Settle(s)
		d.settled[i] = nil
	}
	d.settled = d.settled[:0]
	d.c.stats.settled(classic, quorum, rejected)
}

// Recover requeues everything unsettled, at once in a transaction, too; what that has acknowledged stays acknowledged. how is Abandon or Release.
func (d *Deliveries) Recover(how queue.Outcome) {
	d.flush(false)
	d.mu.Lock()
	wake := d.release(d.settleRange(1, d.nextTag-1, how, false))
	d.mu.Unlock()
	d.push(false)
	wakeAll(wake)
}

// SelectTx makes acknowledgements wait for commit.
func (d *Deliveries) SelectTx() { d.tx = true }

// commit carries out the acknowledgements of the transaction. Each queue that has some is counted in b until it has them for
// good.
func (d *Deliveries) commit(b *queue.Batch) {
	d.mu.Lock()
	freed := 0
	for _, h := range d.held {
		freed += h.count()
		d.add(h)
	}
	d.held = d.held[:0]
	wake := d.release(freed)
	d.mu.Unlock()
	type line struct { // what is settled in order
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
	wakeAll(wake)
}

// rollback makes the deliveries of the transaction's acknowledgements unacknowledged again.
func (d *Deliveries) rollback() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, h := range d.held {
		d.unacked.unsettle(h.lo, h.hi)
		d.tally.tracked(h.consumer, h.hi-h.lo+1)
	}
	d.held = d.held[:0]
}
