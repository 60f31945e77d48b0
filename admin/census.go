package admin

import (
	"cmp"
	"log/slog"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	// manyObjects is the number of queues and connections from which the census is cached. Counting
	// 100,000 takes tens of milliseconds.
	manyObjects = 5000
	// freshCensus is the age at which a cached census is refreshed.
	freshCensus = time.Second
)

// census is an immutable snapshot of this node's totals.
type census struct {
	at                                   time.Time
	state                                *meta.State // read first, so that no figure is from an earlier vhost than it has
	queues                               uint64
	ready, unacked, delayed, deadLetters uint64
	consumers                            uint64
	quorumMemory                         uint64                      // bytes of messages
	vhosts                               map[string]*adminv1.VHost   // by name as text
	traffic                              map[string]frontend.Traffic // by vhost
}

// outlived reports whether one of the vhosts that c has counted is gone in s.
func (c *census) outlived(s *meta.State) bool {
	for v := range c.state.VHosts() {
		if !s.HasVHost(v.Identity()) {
			return true
		}
	}
	return false
}

// sampler counts this node's totals, and records them for rates and the timeline.
type sampler struct {
	broker  *cluster.Broker
	amqp    *frontend.Server
	host    Host
	log     *slog.Logger
	started time.Time
	meter   *rates.Meter
	index   *queueIndex
	latest  atomic.Pointer[census]
	wanted  chan struct{} // requests a refresh of latest
}

// census returns this node's totals. With many objects they come from the cache, which is refreshed
// in the background on demand and with each sample of the meter.
func (sm *sampler) census() *census {
	last := sm.latest.Load()
	if last == nil || last.queues+uint64(sm.amqp.Stats().Connections) < manyObjects || last.outlived(sm.broker.State()) {
		return sm.count()
	}
	if time.Since(last.at) > freshCensus {
		tasks.Signal(sm.wanted)
	}
	return last
}

// count takes a census.
func (sm *sampler) count() *census {
	c := &census{at: time.Now(), state: sm.broker.State(), vhosts: make(map[string]*adminv1.VHost), consumers: uint64(sm.amqp.Consumers())}
	of := func(vhost string) *adminv1.VHost {
		vhost = text(vhost)
		f := c.vhosts[vhost]
		if f == nil {
			f = &adminv1.VHost{}
			c.vhosts[vhost] = f
		}
		return f
	}
	last, f := meta.VHostIdentity{}, (*adminv1.VHost)(nil)
	for q, st := range sm.broker.LedQueues() {
		if f == nil || q.VHost != last.Name {
			last, f = c.state.VHostIdentity(q.VHost), of(q.VHost)
		}
		if !last.Owns(q.ID) {
			continue // the engine of a replicated queue ends some time after its vhost
		}
		f.MessagesReady += uint64(st.Ready)
		f.MessagesUnacknowledged += uint64(st.Unacked)
		f.MessagesDlx += uint64(st.DeadLetters)
		f.MessagesDelayed += uint64(st.Delayed)
		c.queues++
		if q.Type == meta.TypeQuorum {
			c.quorumMemory += uint64(max(st.Resident, 0))
		}
	}
	for _, f := range c.vhosts {
		c.ready += f.MessagesReady
		c.unacked += f.MessagesUnacknowledged
		c.deadLetters += f.MessagesDlx
		c.delayed += f.MessagesDelayed
	}
	c.traffic = sm.amqp.VHostTraffic(func(v meta.VHostIdentity) bool { return sm.broker.State().HasVHost(v) })
	for vhost, t := range c.traffic {
		f := of(vhost)
		f.Messages, f.ReceivedBytes, f.SentBytes = rates.Show(t.Counts), t.Received, t.Sent
	}
	for v := range sm.broker.State().VHosts() {
		if n := sm.broker.VHostUsage(v.Name).Connections; n > 0 {
			of(v.Name).Connections = uint64(n)
		}
		if f := c.vhosts[text(v.Name)]; f != nil {
			f.Rates, f.ReceiveRate, f.SendRate = sm.meter.OfVHost(v.Name)
		}
	}
	sm.latest.Store(c)
	return c
}

// objects counts the cluster's definitions and this node's clients.
func (sm *sampler) objects() *adminv1.ObjectCounts {
	s, st := sm.broker.State(), sm.amqp.Stats()
	out := &adminv1.ObjectCounts{Exchanges: uint64(s.NumExchanges()), Bindings: uint64(s.NumBindings()),
		Connections: uint64(st.Connections), Channels: uint64(st.Channels), Consumers: sm.census().consumers}
	for v := range s.VHosts() {
		out.Vhosts++
		out.Queues += uint64(sm.broker.VHostUsage(v.Name).Queues)
	}
	for range s.Users() {
		out.Users++
	}
	return out
}

// measure feeds the meter and refreshes the census until end is closed.
func (sm *sampler) measure(end <-chan struct{}) {
	tick := time.NewTicker(rates.Interval)
	defer tick.Stop()
	for {
		select {
		case now := <-tick.C:
			sm.sample(now)
			sm.index.forget(now.Add(-rates.ForgetLooks))
		case <-sm.wanted:
			sm.count()
		case <-end:
			return
		}
	}
}

func (sm *sampler) sample(now time.Time) {
	all, stats, usage := sm.count(), sm.amqp.Stats(), sm.host.Usage()
	n := func(v int64) uint64 { return uint64(max(v, 0)) }
	node := rates.Sample{Counts: stats.Messages, Ready: all.ready, Unacked: all.unacked, Received: stats.BytesRead, Sent: stats.BytesWritten,
		Node: &rates.NodeSample{Memory: n(usage.Memory), Disk: n(usage.DiskFree), FDs: n(usage.FDs), Connections: uint64(stats.Connections),
			Goroutines: uint64(runtime.NumGoroutine()), Churn: churnOf(&stats, sm.broker.Stats(), &usage)}}
	sm.meter.Record(now, all.state, node, func(vhost string) rates.Sample {
		t, f := all.traffic[vhost], cmp.Or(all.vhosts[text(vhost)], &adminv1.VHost{})
		return rates.Sample{Counts: t.Counts, Received: t.Received, Sent: t.Sent, Ready: f.MessagesReady, Unacked: f.MessagesUnacknowledged}
	})
}

// ConsumerCapacity returns QueueTrend.consumer_capacity of a queue that this node leads.
func (s *Server) ConsumerCapacity(id uint64, consumers int) float64 {
	return s.sampler.meter.TrendOf(id, consumers).GetConsumerCapacity()
}
