package frontend

import (
	"strconv"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/routing"
)

// leaseTraffic takes the confirms of extensions, which would otherwise count for another exchange.
var leaseTraffic routing.Traffic

// AcceptExtensions makes messages to cluster.LeaseExchange extend the leases of the channel. It is
// for protocols whose clients see the delivery tags.
func (p *Publisher) AcceptExtensions() { p.extends = true }

// acceptExtension is accept for a message to cluster.LeaseExchange. That stores nothing and concerns
// only the channel's own deliveries, so permissions, quotas and transactions do not apply.
func (p *Publisher) acceptExtension() error {
	to := &p.route.parsed
	tag, err := strconv.ParseUint(string(to.RoutingKey), 10, 64)
	if err != nil || p.bodySize > 0 {
		return wire.Errorf(wire.PreconditionFailed, "exchange '%s' expects an empty message with a delivery tag in decimal as its routing key",
			cluster.LeaseExchange)
	}
	if p.mode == ModeConfirm {
		p.attribute()
		p.runs = append(p.runs, exchangeRun{&leaseTraffic, 1})
	}
	if !p.ch.Deliveries.extend(tag, p.ch.Deliveries.clock.now()) && to.Mandatory {
		p.giveBack(p.seq, block.Record{Exchange: to.Exchange, RoutingKey: to.RoutingKey, Properties: p.props.raw})
	}
	return nil
}

// Extend starts the leases of the outstanding deliveries from lo to hi anew.
func (d *Deliveries) Extend(lo, hi uint64) {
	d.mu.Lock()
	list, now := d.outstandingIn(lo, hi), d.clock.now()
	d.mu.Unlock()
	for _, h := range list {
		for tag := h.lo; tag <= h.hi; tag++ {
			d.extend(tag, now)
		}
	}
}

// extend starts the lease of a delivery anew. It returns false if the channel does not hold it.
func (d *Deliveries) extend(tag uint64, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.unacked.outstanding(tag) {
		return false
	}
	d.leasing().extended[tag] = now
	d.c.stats.leasesExtended.Add(1)
	return true
}

// resumeLeases follows a rollback of the settlement h. That settlement has dropped the extensions,
// so the leases start anew rather than end early. mu is held.
func (d *Deliveries) resumeLeases(h heldAck) {
	d.watchEvery(minAckCheck)
	for tag, now := h.lo, d.clock.now(); d.leases != nil && tag <= h.hi; tag++ {
		d.leases.extended[tag] = now
	}
}
