package frontend

import (
	"bytes"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/budget"
)

// As in RabbitMQ, a transactional message is checked and routed when it is published. Its TTL
// starts at the commit, and it goes to the targets that still exist then. acks.go has the consuming
// side.

// heldPublish is a message of the open transaction. Consecutive messages share equal slices.
type heldPublish struct {
	args       []byte           // see RouteEncoded
	properties []byte           // as they were received
	targets    []*routing.Queue // at the time of the publish
	sequencer  *routing.Queue   // of the exchange; nil: none
	envelope   []byte
	body       []byte // owned by the transaction
}

// heldOverhead is about how much memory a held message needs beside its content, in bytes.
const heldOverhead = 128

// SelectTx switches from ModePlain to ModeTx, in which messages wait for Commit.
func (p *Publisher) SelectTx() {
	p.flush(false)
	p.mode = ModeTx
}

// reserveHeld waits for the memory that hold needs for the current message.
func (p *Publisher) reserveHeld() error {
	const step = 8 << 10 // small messages share a reservation
	size := int64(heldOverhead + len(p.route.args) + len(p.envelope) + len(p.props.raw) + len(p.bodyGot))
	if n := p.reserved; n > 0 { // the transaction takes over the body
		p.c.Account.Move(budget.Arriving, budget.Transactions, n)
		p.reserved, p.txReserved, p.txSpare = 0, p.txReserved+n, p.txSpare+n
	}
	if size > p.txSpare {
		n := max(size-p.txSpare, step)
		if err := p.c.Reserve(budget.Transactions, n, p.waiting); err != nil {
			return err
		}
		p.c.Account.Arrived(int(n))
		p.txReserved, p.txSpare = p.txReserved+n, p.txSpare+n
	}
	p.txSpare -= size
	return nil
}

// hold keeps the message that was just routed for commit.
func (p *Publisher) hold() {
	r := &p.route
	var last heldPublish
	if n := len(p.held); n > 0 {
		last = p.held[n-1]
	}
	h := heldPublish{args: last.args, properties: last.properties, targets: last.targets, sequencer: r.sequencer}
	if !bytes.Equal(h.args, r.args) {
		h.args = bytes.Clone(r.args)
	}
	if !bytes.Equal(h.properties, p.props.raw) {
		h.properties = bytes.Clone(p.props.raw)
	}
	if !slices.Equal(h.targets, r.targets) {
		h.targets = slices.Clone(r.targets)
	}
	if len(p.bodyGot) > 0 && len(p.own) > 0 && &p.own[0] == &p.bodyGot[0] {
		h.body, p.own, p.buffer = p.bodyGot, nil, nil
	} else {
		h.body = bytes.Clone(p.bodyGot)
	}
	h.envelope = bytes.Clone(p.envelope)
	p.held = append(p.held, h)
	// The queues get all their copies at once with the commit.
	p.bytes += (heldOverhead + len(h.args) + len(h.envelope) + len(h.properties) + len(h.body)) * max(1, len(h.targets))
}

// Commit pushes the transaction's messages and the channel's held acknowledgements, and returns
// unroutable messages. It calls done once, on any goroutine, when the queues have made everything
// durable. The error is 406 if a queue refused a message; the other queues keep theirs
// (docs/behaviour.md 12.3). Commit blocks while a quota or a full queue holds the transaction back.
func (p *Publisher) Commit(done func(error)) {
	if err := p.ch.Deliveries.Apply(); err != nil {
		done(err)
		return
	}
	if err := p.admitCommit(); err != nil {
		done(err)
		return
	}
	release, err := p.claimCommit()
	if err != nil {
		done(err)
		return
	}
	defer release()
	reserved := p.txReserved
	p.txReserved, p.txSpare = 0, 0
	p.c.committing.Add(1)
	b := &queue.Batch{First: 1, Last: 1, Complete: func(b *queue.Batch) {
		p.c.Account.Release(budget.Transactions, reserved)
		p.c.committing.Add(-1)
		if len(b.Refused()) > 0 {
			done(wire.Errorf(wire.PreconditionFailed, "partial tx completion"))
			return
		}
		done(nil)
	}}
	b.Add()
	p.putHeld(b)
	p.releaseAcks(true)
	p.ch.Deliveries.commit(b)
	b.Done()
}

// putHeld publishes the messages of the transaction.
func (p *Publisher) putHeld(b *queue.Batch) {
	held := p.held
	p.held, p.bytes, p.vhost, p.now = nil, 0, nil, 0
	for i := range held {
		if p.vhost == nil {
			if p.vhost = p.c.Access.Routes(); p.vhost == nil {
				break // the vhost is deleted, and the connection ends
			}
		}
		p.putAgain(&held[i])
		held[i] = heldPublish{}
		if p.bytes >= maxPendingBytes {
			p.push(b, false)
			p.vhost = nil
		}
	}
	p.push(b, false)
	p.release()
	p.vhost, p.now = nil, 0
	p.report()
}

// putAgain adds a held message to those of its targets that still exist.
func (p *Publisher) putAgain(h *heldPublish) {
	// Both were checked when the client sent them.
	_ = p.RouteEncoded(h.args)
	stamper := p.stamper
	p.stamper = nil // the message has its stamps
	_ = p.Properties(0, h.properties)
	p.stamper = stamper
	p.bodyGot, p.envelope = h.body, h.envelope
	if len(h.body) >= block.LargeBody {
		p.own = h.body // passes to the queues without a copy
	}
	r := &p.route
	if x := p.vhost.Exchange(r.exchange); x != nil {
		p.countFor(x)
	}
	r.vhost = nil // this route is for this message only
	r.targets = r.targets[:0]
	for _, q := range h.targets {
		if !isReplyQueue(q.Def.Name) { // reply consumers are not in the routing state
			q = p.vhost.Present(q)
		}
		if q != nil {
			r.targets = append(r.targets, q)
		}
	}
	sequencer := h.sequencer
	if sequencer != nil {
		sequencer = p.vhost.Present(sequencer)
	}
	r.lead(sequencer)
	p.put()
}

// Rollback drops what the transaction has published and makes the deliveries that it acknowledged
// unacknowledged again.
func (p *Publisher) Rollback() {
	p.drop()
	_ = p.ch.Deliveries.Apply()
	p.ch.Deliveries.rollback()
}
