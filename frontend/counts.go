package frontend

import (
	"slices"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/routing"
)

// publishStats are a publisher's counts for status reports. It updates them once per read chunk.
type publishStats struct {
	published, returned, dropped, sequence, uncommitted atomic.Uint64

	mode     atomic.Int32 // Mode
	confirms atomic.Pointer[confirms]
}

// add adds what was published since the last report.
func (f *publishStats) add(t *publishCounts) {
	f.published.Add(t.received)
	if t.returned > 0 {
		f.returned.Add(t.returned)
	}
	if t.dropped > 0 {
		f.dropped.Add(t.dropped)
	}
}

// show makes the publisher's mode and progress visible to status reports.
func (f *publishStats) show(p *Publisher) {
	if f.mode.Load() != int32(p.mode) {
		f.confirms.Store(p.confirms)
		f.mode.Store(int32(p.mode))
	}
	switch p.mode {
	case ModeConfirm:
		f.sequence.Store(p.seq)
	case ModeTx:
		f.uncommitted.Store(p.gathered)
	}
}

// answered returns how many publishes were confirmed.
func (f *publishStats) answered() uint64 {
	c := f.confirms.Load()
	if c == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.confirmed
}

// deliverTally holds the counts of a Deliveries, guarded by its mu.
type deliverTally struct {
	counts  msgstat.Counts
	unacked uint64
}

// tracked notes n deliveries that wait for an acknowledgement; c is nil for basic.get.
func (t *deliverTally) tracked(c *Consumer, n uint64) {
	t.unacked += n
	if c != nil {
		c.unacked += n
	}
}

// settled undoes tracked.
func (t *deliverTally) settled(c *Consumer, n uint64) {
	t.unacked -= n
	if c != nil {
		c.unacked -= n
	}
}

func (t *deliverTally) outcome(o queue.Outcome, n uint64) {
	if o == queue.Ack {
		t.counts[msgstat.Acknowledged] += n
		return
	}
	t.counts[msgstat.Rejected] += n
}

// counts returns what the connection has counted.
func (c *Conn) counts() msgstat.Counts {
	c.mu.Lock()
	n, open := c.past, slices.Clone(c.listed)
	c.mu.Unlock()
	for _, o := range open {
		n.Add(o.counts())
	}
	return n
}

func (f *publishStats) counts() msgstat.Counts {
	return msgstat.Counts{msgstat.Published: f.published.Load(), msgstat.Returned: f.returned.Load(),
		msgstat.Dropped: f.dropped.Load(), msgstat.Confirmed: f.answered()}
}

// publishCounts accumulates counts between reports, so that a message costs no atomic operation.
type publishCounts struct{ received, routed, dropped, returned uint64 }

// countFor attributes the following messages to x.
func (p *Publisher) countFor(x *routing.Exchange) {
	if t := x.Traffic(); t != p.into {
		p.attribute()
		p.into = t
	}
}

// attribute adds the counts since its last call to the current exchange.
func (p *Publisher) attribute() {
	if in := p.unreported.received - p.attributed.received; in > 0 && p.into != nil {
		p.into.In.Add(in)
		p.ch.partners.countExchange(p.into, msgstat.Published, in)
		if p.mode == ModeConfirm {
			p.runs = append(p.runs, exchangeRun{p.into, in})
		}
	}
	if out := p.unreported.routed - p.attributed.routed; out > 0 && p.into != nil {
		p.into.Out.Add(out)
	}
	if n := p.unreported.returned - p.attributed.returned; n > 0 && p.into != nil {
		p.into.Returned.Add(n)
		p.ch.partners.countExchange(p.into, msgstat.Returned, n)
	}
	if n := p.unreported.dropped - p.attributed.dropped; n > 0 && p.into != nil {
		p.into.Dropped.Add(n)
		p.ch.partners.countExchange(p.into, msgstat.Dropped, n)
	}
	p.attributed = p.unreported
}

// report adds the counts to the server's.
func (p *Publisher) report() {
	t := &p.unreported
	if *t == (publishCounts{}) {
		return
	}
	p.attribute()
	p.attributed = publishCounts{}
	p.reportStrays()
	s := p.c.stats
	if !p.active {
		p.active = true
		s.publishers.Add(1)
	}
	s.read.add(msgstat.Published, t.received)
	p.sizes.report(&s.sizes)
	if p.mode == ModeConfirm {
		s.read.add(msgstat.PublishedConfirm, t.received)
	}
	s.read.add(msgstat.Routed, t.routed)
	s.read.add(msgstat.Dropped, t.dropped)
	s.read.add(msgstat.Returned, t.returned)
	p.stats.add(t)
	*t = publishCounts{}
}
