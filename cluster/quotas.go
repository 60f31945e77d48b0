package cluster

import (
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// quotas connects the ledger with the metadata, the engines and the other nodes.
type quotas struct {
	quota.Ledger
	ticking atomic.Bool // tickQuotas runs
}

// Quotas returns this node's view of the cluster's quotas.
func (b *Broker) Quotas() *quota.Ledger { return &b.quotas.Ledger }

// Quotas returns the quotas that apply to the connection now. It does not block.
func (a *Access) Quotas() quota.Tenant {
	if b := a.broker; a.external() {
		limit := b.opts.ExternalLimits.quota
		if max(limit(quota.Messages), limit(quota.Bytes)) >= 0 && b.quotas.Lend(a.owner(), limit) {
			b.ensureQuotaTicks()
		}
	}
	if l := &a.broker.quotas; l.Active() {
		return l.Tenant(a.vhost, a.user.Key())
	}
	return quota.Tenant{}
}

// quota returns the limit of a kind, negative for none.
func (l Limits) quota(k quota.Kind) int64 {
	if n, ok := l[Limit(k.String())]; ok {
		return n
	}
	return -1
}

// followQuotas takes the quotas from s, if p is where limits are stored. Broker.mu is held.
func (b *Broker) followQuotas(s *meta.State, p *meta.Parameter) {
	of, ok := limited(p)
	if !ok {
		return
	}
	limits := storedLimits(s.Parameter(p.VHost, p.Component, p.Name))
	b.quotas.Set(of, limits.quota)
	b.ensureQuotaTicks()
}

// rebuildQuotas takes all quotas from s, which replaces the current state. Broker.mu is held.
func (b *Broker) rebuildQuotas(s *meta.State) {
	for _, from := range []*meta.State{b.State(), s} {
		for p := range from.Parameters() {
			b.followQuotas(s, p)
		}
	}
}

func (b *Broker) ensureQuotaTicks() {
	if b.quotas.Active() && b.quotas.ticking.CompareAndSwap(false, true) {
		b.tasks.Spawn(b.tickQuotas)
	}
}

// tickQuotas measures, divides and reports while there are quotas.
func (b *Broker) tickQuotas() {
	var scale queue.Scale
	var due time.Time // of the next measurement
	for reported := false; b.quotas.Active(); {
		var stored, parked map[string]int64
		if begin := time.Now(); !begin.Before(due) {
			stored, parked = b.measureStored(&scale)
			due = begin.Add(min(10*time.Since(begin), time.Second)) // less often with very many queues
		}
		others := b.cluster.Reached()
		report := b.quotas.Tick(1+len(others), stored, parked)
		if reported || len(report.Uses) > 0 {
			b.usage.notify(others, &peerv1.Notice{Quotas: report})
		}
		reported = len(report.Uses) > 0
		if !tasks.Sleep(b.tasks.Staying(), quota.Interval) {
			return
		}
	}
	b.quotas.ticking.Store(false)
	b.ensureQuotaTicks() // a quota may have been set since the last look
}

// measureStored returns the bytes in the queues that this node leads, for the vhosts that limit them.
// These include what their links have parked.
func (b *Broker) measureStored(scale *queue.Scale) (stored, parked map[string]int64) {
	stored, parked = b.quotas.ToMeasure(), map[string]int64{}
	var queues []*queue.Queue
	var defs []*meta.Queue
	s := b.State()
	if len(stored) > 0 {
		for _, e := range b.engines.all() {
			if _, limited := stored[e.def.VHost]; limited && e.stream != nil {
				stored[e.def.VHost] += e.stream.Contents().ReadyBytes
			} else if limited || e.def.VHost == meta.ParkingVHost && e.stream == nil {
				queues, defs = append(queues, e.queue), append(defs, e.def)
			}
		}
	}
	for i, bytes := range scale.Weigh(queues) {
		stored[defs[i].VHost] += bytes
		if vhost := s.TenantOf(defs[i]); vhost != defs[i].VHost {
			stored[vhost], parked[vhost] = stored[vhost]+bytes, parked[vhost]+bytes
		}
	}
	return stored, parked
}
