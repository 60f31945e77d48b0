package republish

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/invariant"
)

// Forward routes p through the exchange name, without the duplicates that seen detects, and calls
// done when all targets have answered. The exchange's sequencer queue calls it. It does not block.
func (s *Sender) Forward(vhost, name string, seen *dedup.Sequencer, p *queue.Publication, done func()) {
	f := &forwarding{seen: seen, pub: p, claim: seen.Claim(), now: s.opts.Clock.Now()}
	f.out.Batch = &queue.Batch{Last: uint64(max(p.Block.Count, 1) - 1), Complete: func(*queue.Batch) { f.settle(done) }}
	if f.vhost = s.opts.Routes().VHost(vhost); f.vhost != nil {
		f.exchange = f.vhost.Exchange(name)
	}
	if f.exchange != nil { // a deleted exchange counts as having accepted the messages
		if err := f.route(); err != nil { // the publisher has checked them
			invariant.Broken("messages of exchange "+name+" in vhost "+vhost+" are not routed", err)
		}
	}
	f.send()
}

// forwarding is a publication in flight to its targets. Records are identified by index.
type forwarding struct {
	seen     *dedup.Sequencer
	pub      *queue.Publication
	claim    *dedup.Claim
	now      int64 // Unix milliseconds
	vhost    *routing.VHost
	exchange *routing.Exchange
	out      Outgoing

	// The last route. If basis is ByKeys, it is reused for messages with the same routing key and
	// no CC, BCC or envelope.
	targets []*routing.Queue
	key     []byte
	basis   exchange.Basis
	routed  bool
}

// route adds every message that is not a duplicate to out.
func (f *forwarding) route() error {
	rest := f.pub.Block.Records
	for i := range uint64(f.pub.Block.Count) {
		var r block.Record
		n, err := block.Parse(rest, f.pub.Block.Tail, &r)
		if err != nil {
			return err
		}
		rest = rest[min(n, len(rest)):]
		var m message
		if err := m.scan(r.Properties); err != nil {
			return err
		}
		if f.repeated(&r, &m.view, i) {
			continue
		}
		if err := m.readCopies(); err != nil {
			return err
		}
		f.find(&r, &m)
		if r.Deadline != 0 {
			r.Deadline += f.now - r.Arrived // it counts from the arrival in a queue
		}
		r.Arrived = f.now
		all := r.Properties
		for _, t := range f.targets {
			if r.Properties = m.Properties; t.Delays() {
				r.Properties = all // BCC is needed when the message is due
			}
			part := f.out.Add(t, &r, 0, false)
			part.Seqs = append(part.Seqs, i)
		}
	}
	return nil
}

// repeated reports whether the message is a duplicate. If the original is still in flight, the
// duplicate's confirm waits for it and shares its outcome.
func (f *forwarding) repeated(r *block.Record, view *wire.PropertyView, i uint64) bool {
	k, ok := f.seen.Options().KeyOf(view)
	if !ok || r.Flags&block.Resent != 0 {
		return false
	}
	holder, fresh := f.claim.Take(k, f.now, i, r.Flags&block.Persistent != 0)
	if holder != nil && f.pub.Batch != nil {
		f.pub.Batch.Add()
		holder.Wait(k, func(kept bool) {
			if !kept {
				f.pub.Refuse(i)
			}
			f.pub.Batch.Done()
		})
	}
	return !fresh
}

// find routes a message and sets f.targets.
func (f *forwarding) find(r *block.Record, m *message) {
	if f.routed && f.basis == exchange.ByKeys && !m.hasCopies() && len(r.Envelope) == 0 && string(r.RoutingKey) == string(f.key) {
		return
	}
	routed := m.forRouting(r)
	routed.Anywhere = true
	f.targets, f.basis = f.vhost.RouteMessage(f.targets[:0], f.exchange, routed)
	f.key, f.routed = r.RoutingKey, !m.hasCopies() && len(r.Envelope) == 0
}

// send publishes the collected blocks.
func (f *forwarding) send() {
	p, parts, batch := f.pub, f.out.Parts, f.out.Batch
	if p.Flow != nil { // charge the publisher for the copies instead of p
		bytes := p.Block.Size()
		for i := range parts {
			bytes -= parts[i].Block.Size()
		}
		p.Flow.Done(bytes)
	}
	batch.Add()
	for i := range parts {
		batch.Add()
		parts[i].To.Handle.Publish(&queue.Publication{
			Block: parts[i].Block, Batch: batch, Seqs: parts[i].Seqs, Flow: p.Flow, Inline: p.Inline && len(parts) == 1,
		})
	}
	block.PutArena(p.Block.Records)
	batch.Done()
}

// settle answers the publisher when all targets have answered, and the keys of the messages are
// logged.
func (f *forwarding) settle(done func()) {
	refused := f.out.Batch.Refused()
	is := make(map[uint64]struct{}, len(refused))
	for _, i := range refused {
		is[i] = struct{}{}
	}
	f.claim.Settle(func(i uint64) bool { _, ok := is[i]; return ok }, func(unlogged []uint64) {
		if b := f.pub.Batch; b != nil {
			if len(refused)+len(unlogged) > 0 {
				f.pub.Refuse(append(unlogged, refused...)...)
			}
			b.Done()
		}
		done()
	})
}
