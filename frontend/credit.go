package frontend

import (
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
)

// CreditSource is the credit of a consumer whose client grants each delivery, as on a link of AMQP
// 1.0. Unlike a prefetch limit, it does not come back with a settlement. The protocol calls
// Deliveries.Wake after every change. Queues call the methods with the outbox unlocked.
type CreditSource interface {
	// Reserve sets aside credit for up to n deliveries and returns their number. Sender.Send or
	// Unreserve follows for each.
	Reserve(n int) int
	Unreserve(n int)
	// Credit returns how many more deliveries the client has granted.
	Credit() int
}

// Link is a CreditSource that can tell its client more. Its methods must not block.
type Link interface {
	CreditSource
	// Released reports that the deliveries from lo to hi have timed out, and go back to their queue.
	Released(lo, hi uint64)
	// ActivityChanged reports that the result of c.Activity may have changed.
	ActivityChanged(c *Consumer)
}

// ActivityChanged implements queue.ActivityReceiver.
func (c *Consumer) ActivityChanged(*queue.Consumer, queue.Activity) {
	if link, ok := c.CreditSource.(Link); ok {
		link.ActivityChanged(c)
	}
}

// QueueID returns the id of the consumer's queue.
func (c *Consumer) QueueID() uint64 { return c.handle.ID() }

// Pending reports whether the queue of a consumer has more messages for it. It returns after all
// earlier deliveries have been reserved. Any goroutine may call it.
func (d *Deliveries) Pending(tag string) (bool, error) {
	d.mu.Lock()
	c := d.consumers[tag]
	d.mu.Unlock()
	if c == nil {
		return false, nil
	}
	return c.pending()
}

func (c *Consumer) pending() (bool, error) {
	h, attached := c.handle, &c.Consumer
	if r, ok := h.(*streamReader); ok {
		h, attached = r.Handle, &r.cursor
	}
	a, err := queue.Ask(h, attached, queue.Query{Kind: queue.QueryPending})
	return a.More, err
}

// Withdraw is Cancel for the consumer that g paces, and also requeues its unsettled deliveries.
func (d *Deliveries) Withdraw(tag string, g CreditSource) {
	d.Cancel(tag)
	d.mu.Lock()
	rejected := d.tally.counts[msgstat.Rejected]
	freed := d.abandon(func(c *Consumer) bool { return c.CreditSource == g })
	d.tally.counts[msgstat.Rejected] = rejected // these requeues are not the client's
	wake := d.release(freed)
	d.mu.Unlock()
	d.push(false)
	wakeAll(wake)
}

// abandon requeues the deliveries of the consumers that match, and returns their number. mu is held.
func (d *Deliveries) abandon(match func(*Consumer) bool) (freed int) {
	d.unacked.oldest(func(e *delivery, first uint64) bool {
		if c := e.consumer; c != nil && match(c) {
			how := queue.Abandon
			if c.relay {
				how = queue.Cut
			}
			freed += d.settleRange(first, e.last(), how, false)
		}
		return true
	})
	return freed
}

// Emit lets the protocol deliver a message of its own, which is not tracked. send is called like
// Sender.Send, and reports whether it has used the tag. Any goroutine may call Emit.
func (d *Deliveries) Emit(send func(tag uint64) bool) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.c.Out.Lock()
	defer d.c.Out.UnlockAndWrite()
	if d.c.Out.Stopped() || !send(d.nextTag) {
		return false
	}
	d.nextTag++
	return true
}

// SettleRange settles those tags from lo to hi that are outstanding, with the next Channel.Flush.
// With tx, a publisher in ModeTx, they wait for its Commit, and its Close requeues them. A channel
// can so have several transactions. It must not use SelectTx as well.
func (d *Deliveries) SettleRange(lo, hi uint64, o queue.Outcome, tx *Publisher) {
	d.mu.Lock()
	freed := d.settleRange(lo, hi, o, tx != nil)
	if tx != nil {
		tx.acks, d.held = append(tx.acks, d.held...), spareHeld.Empty(d.held)
	}
	wake := d.release(freed)
	d.mu.Unlock()
	wakeAll(wake)
}

// releaseAcks applies the settlements that SettleRange has left with p, or requeues the deliveries.
func (p *Publisher) releaseAcks(commit bool) {
	if len(p.acks) == 0 {
		return
	}
	d, freed := p.ch.Deliveries, 0
	d.mu.Lock()
	for _, h := range p.acks {
		if freed += h.count(); !commit {
			h.outcome = queue.Abandon
		}
		d.add(h)
	}
	p.acks = nil
	wake := d.release(freed)
	d.mu.Unlock()
	wakeAll(wake)
}

// outstandingIn lists the outstanding deliveries from lo to hi. mu is held.
func (d *Deliveries) outstandingIn(lo, hi uint64) (list []heldAck) {
	d.unacked.settle(lo, hi, func(e *delivery, lo, hi uint64) {
		list = append(list, heldAck{handle: e.handle, consumer: e.consumer, lo: lo, hi: hi, offset: e.offset + lo - e.first})
	})
	for _, h := range list {
		d.unacked.unsettle(h.lo, h.hi)
	}
	return list
}

// Annotate attaches an encoded map of annotations to the outstanding deliveries from lo to hi,
// except those of streams. It waits for their queues, and fails with 506 at their limits.
func (d *Deliveries) Annotate(lo, hi uint64, annotations []byte) error {
	d.mu.Lock()
	list := d.outstandingIn(lo, hi)
	d.mu.Unlock()
	for _, h := range list {
		if h.consumer.Stream != nil {
			continue
		}
		a, err := queue.Ask(h.handle, nil, queue.Query{Kind: queue.QueryAnnotate, Range: h.offsets(), Annotations: annotations})
		if err != nil { // the queue is gone, or has had no leader for too long
			d.c.Log.Warn("annotations of returned messages are dropped", "queue", h.consumer.queue, "cause", err)
			break
		}
		if a.Full {
			return wire.Errorf(wire.ResourceError, "queue '%s' keeps %d bytes of added annotations for a message and %d in all",
				h.consumer.queue, queue.MaxAnnotations, queue.MaxQueueAnnotations)
		}
	}
	return nil
}

// OpenReplies starts a consumer of direct replies and returns the name under which it is reached. A
// channel may have several. Replies for which g has no credit are dropped. None follows stop.
func (d *Deliveries) OpenReplies(g CreditSource) (name string, stop func()) {
	r := d.newReplyConsumer()
	r.consumer.CreditSource = g
	d.c.srv.replies.add(r)
	return r.name, func() {
		d.c.srv.replies.remove(r)
		d.mu.Lock()
		defer d.mu.Unlock()
		r.consumer.CreditSource = nil
	}
}

// Alarmed reports whether publishers must pause; see Conn.Paced.
func (c *Conn) Alarmed() bool { return c.alarm() != nil }

// AfterAlarm shows the connection as blocked until the alarm is over, and then makes the reader
// call f. Any goroutine may call it while the connection is served. Client.Release must call End.
func (c *Conn) AfterAlarm(f func()) {
	c.srv.running.Go(func() {
		if alarm := c.srv.alarm.Load(); alarm != nil {
			c.Log.Info("publishing connection blocked", "reason", alarm.reason)
			c.blocked.Store(true)
			select {
			case <-alarm.cleared:
			case <-c.interrupt:
			}
			c.blocked.Store(false)
		}
		c.RunOnReader(f, true)
	})
}

// StopForAlarm makes the reader wait for the end of the alarm, even on a Paced connection. Any
// goroutine may call it: a channel's may handle a publish while the reader waits for input.
func (c *Conn) StopForAlarm() {
	if !c.blockDue.Swap(true) {
		c.RunOnReader(func() {}, true)
	}
}
