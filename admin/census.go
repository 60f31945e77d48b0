package admin

import (
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/frontend"
)

const (
	// manyObjects is from how many queues and connections on they are not counted for each answer: 100,000 take tens of milliseconds.
	manyObjects = 5000
	// freshCensus is for how long a count of many is as good as new.
	freshCensus = time.Second
)

// census is what this node has, summed up at one time. Nobody may change it.
type census struct {
	at                                   time.Time
	queues                               uint64
	ready, unacked, delayed, deadLetters uint64
	consumers                            uint64
	quorumMemory                         uint64                      // bytes of messages
	vhosts                               map[string]*vhostStats      // by name as text
	traffic                              map[string]frontend.Traffic // by vhost
}

// latest keeps the last census.
type latest struct {
	census atomic.Pointer[census]
	wanted chan struct{} // asks for another one
}

// census returns what this node has: as of now, or, where there is much, as of the last count. Such a count is repeated in the background
// while somebody asks, and with each sample of the meter.
func (a *api) census() *census {
	last := a.latest.census.Load()
	if last == nil || last.queues+uint64(a.AMQP.Stats().Connections) < manyObjects {
		return a.count()
	}
	if time.Since(last.at) > freshCensus {
		select {
		case a.latest.wanted <- struct{}{}:
		default:
		}
	}
	return last
}

// count takes a census.
func (a *api) count() *census {
	c := &census{at: time.Now(), vhosts: make(map[string]*vhostStats), consumers: uint64(a.AMQP.Consumers())}
	of := func(vhost string) *vhostStats {
		vhost = text(vhost)
		f := c.vhosts[vhost]
		if f == nil {
			f = &vhostStats{}
			c.vhosts[vhost] = f
		}
		return f
	}
	last, f := "", (*vhostStats)(nil)
	for q, st := range a.Broker.LedQueues() {
		if f == nil || q.VHost != last {
			last, f = q.VHost, of(q.VHost)
		}
		f.ready += uint64(st.Ready)
		f.unacked += uint64(st.Unacked)
		f.deadLetters += uint64(st.DeadLetters)
		f.delayed += uint64(st.Delayed)
		c.queues++
		if q.Group != 0 {
			c.quorumMemory += uint64(max(st.Resident, 0))
		}
	}
	for _, f := range c.vhosts {
		c.ready += f.ready
		c.unacked += f.unacked
		c.deadLetters += f.deadLetters
		c.delayed += f.delayed
	}
	c.traffic = a.AMQP.VHostTraffic(func(vhost string) bool { return a.Broker.State().VHost(vhost) != nil })
	for vhost, t := range c.traffic {
		f := of(vhost)
		f.traffic, f.received, f.sent = countedOf(&t.Counts), t.Received, t.Sent
	}
	for v := range a.Broker.State().VHosts() {
		if n := a.Broker.VHostUsage(v.Name).Connections; n > 0 {
			of(v.Name).connections = uint64(n)
		}
		if f := c.vhosts[text(v.Name)]; f != nil {
			f.rates, f.receiveRate, f.sendRate = a.meter.ofVHost(v.Name)
		}
	}
	a.latest.census.Store(c)
	return c
}

// cloneStats returns a copy of what the vhosts have, to add that of other nodes to.
func (c *census) cloneStats() map[string]*vhostStats {
	sums := make(map[string]*vhostStats, len(c.vhosts))
	for vhost, f := range c.vhosts {
		sum := *f
		sums[vhost] = &sum
	}
	return sums
}
