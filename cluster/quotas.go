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
	*core
	usage *usage // carries the reports

	quota.Ledger
	ticking atomic.Bool // tick runs
}

// Quotas returns this node's view of the cluster's quotas.
func (b *Broker) Quotas() *quota.Ledger { return &b.quotas.Ledger }

// Quotas returns the quotas that apply to the connection now. It does not block.
func (a *Access) Quotas() quota.Tenant {
	if b := a.broker; a.external() {
		limit := b.opts.ExternalLimits.quota
		if max(limit(quota.Messages), limit(quota.Bytes)) >= 0 && b.quotas.Lend(a.owner(), limit) {
			b.quotas.ensureTicks()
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

// follow takes the quotas from s, if p is where limits are stored. Broker.mu is held.
func (qs *quotas) follow(s *meta.State, p *meta.Parameter) {
	of, ok := limited(p)
	if !ok {
		return
	}
	limits := storedLimits(s.Parameter(p.VHost, p.Component, p.Name))
	qs.Set(of, limits.quota)
	qs.ensureTicks()
}

// rebuild takes all quotas from s, which replaces the current state. Broker.mu is held.
func (qs *quotas) rebuild(s *meta.State) {
	for _, from := range []*meta.State{qs.cluster.State(), s} {
		for p := range from.Parameters() {
			qs.follow(s, p)
		}
	}
}

func (qs *quotas) ensureTicks() {
	if qs.Active() && qs.ticking.CompareAndSwap(false, true) {
		qs.tasks.Spawn(qs.tick)
	}
}

// tick measures, divides and reports while there are quotas.
func (qs *quotas) tick() {
	var scale queue.Scale
	var due time.Time // of the next measurement
	for reported := false; qs.Active(); {
		var stored, parked map[string]int64
		if begin := time.Now(); !begin.Before(due) {
			stored, parked = qs.measureStored(&scale)
			due = begin.Add(min(10*time.Since(begin), time.Second)) // less often with very many queues
		}
		others := qs.cluster.Reached()
		report := qs.Tick(1+len(others), stored, parked)
		if reported || len(report.Uses) > 0 {
			qs.usage.notify(others, &peerv1.Notice{Quotas: report})
		}
		reported = len(report.Uses) > 0
		if !tasks.Sleep(qs.tasks.Staying(), quota.Interval) {
			return
		}
	}
	qs.ticking.Store(false)
	qs.ensureTicks() // a quota may have been set since the last look
}

// measureStored returns the bytes in the queues that this node leads, for the vhosts that limit them.
// These include what their links have parked.
func (qs *quotas) measureStored(scale *queue.Scale) (stored, parked map[string]int64) {
	stored, parked = qs.ToMeasure(), map[string]int64{}
	var queues []*queue.Queue
	var defs []*meta.Queue
	s := qs.cluster.State()
	if len(stored) > 0 {
		for _, e := range qs.engines.all() {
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
