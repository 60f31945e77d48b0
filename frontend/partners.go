package frontend

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/cost"
	"github.com/brokerd/brokerd/cluster/routing"
)

// maxPartners bounds the queues, and the exchanges, for which one channel keeps counts of their own.
const maxPartners = 1000

// partners splits the counts of a channel by the queues and exchanges that it uses. Any goroutine may
// use it. A nil *partners counts nothing.
type partners struct {
	queues    partnerTable[uint64]
	exchanges partnerTable[*routing.Traffic]
}

func newPartners(c *Conn) *partners {
	if c.opts.CountsPartners == nil || !c.opts.CountsPartners() {
		return nil
	}
	p := new(partners)
	p.exchanges.charge, p.queues.charge = c.Cluster.Charge, c.Cluster.Charge
	p.exchanges.name = (*routing.Traffic).Exchange
	p.queues.name = func(id uint64) (string, bool) {
		if q := c.opts.QueueByID(id); q != nil {
			return q.Name, true
		}
		return "", false
	}
	return p
}

func (p *partners) countQueue(h queue.Handle, k msgstat.Kind, n uint64) {
	if p != nil && n > 0 {
		p.queues.add(h.ID(), k, n)
	}
}

func (p *partners) countExchange(x *routing.Traffic, k msgstat.Kind, n uint64) {
	if p != nil && x != &leaseTraffic {
		p.exchanges.add(x, k, n)
	}
}

// close gives back the memory.
func (p *partners) close() {
	if p != nil {
		p.queues.close()
		p.exchanges.close()
	}
}

// Breakdown is the counts of a channel by queue, or by exchange.
type Breakdown struct {
	ByName map[string]msgstat.Counts // without deleted objects
	// Rest is what the channel has not counted by name. It is nil if there is none.
	Rest *msgstat.Counts
}

// ByQueue returns the deliveries of the channel.
func (k *OpenChannel) ByQueue() Breakdown {
	if p := k.open.partners; p != nil {
		return p.queues.breakdown()
	}
	return Breakdown{Rest: new(k.open.counts())}
}

// ByExchange returns the publishes of the channel.
func (k *OpenChannel) ByExchange() Breakdown {
	if p := k.open.partners; p != nil {
		return p.exchanges.breakdown()
	}
	return Breakdown{Rest: new(k.open.counts())}
}

// partner is the counts of a channel for one object.
type partner[K comparable] struct {
	key K
	n   [msgstat.Kinds]atomic.Uint64
}

func (p *partner[K]) counts() (n msgstat.Counts) {
	for k := range n {
		n[k] = p.n[k].Load()
	}
	return n
}

// partnerTable holds the partners of one kind. The zero key stands for all beyond maxPartners.
type partnerTable[K comparable] struct {
	name   func(K) (name string, exists bool)
	charge func(bytes int)
	// last saves the lock for a channel that stays with one object. A key never changes, and counts
	// for a partner that was pruned meanwhile belong to a deleted object.
	last atomic.Pointer[partner[K]]

	mu         sync.Mutex
	all        map[K]*partner[K]
	untilPrune int // lookups of new keys; so a scan of the table costs each of them one step
	closed     bool
}

func (t *partnerTable[K]) add(key K, k msgstat.Kind, n uint64) {
	p := t.last.Load()
	if p == nil || p.key != key {
		p = t.find(key)
		t.last.Store(p)
	}
	p.n[k].Add(n)
}

func (t *partnerTable[K]) find(key K) *partner[K] {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.all[key]; p != nil {
		return p
	}
	if t.closed {
		return &partner[K]{key: key}
	}
	if t.untilPrune == 0 {
		t.prune()
	}
	t.untilPrune--
	if len(t.all) >= maxPartners {
		key = *new(K)
	}
	if t.all == nil {
		t.all = map[K]*partner[K]{}
	}
	if t.all[key] == nil {
		t.all[key] = &partner[K]{key: key}
		t.charge(cost.Partner)
	}
	return t.all[key]
}

// prune forgets deleted objects. mu is held.
func (t *partnerTable[K]) prune() {
	before := len(t.all)
	maps.DeleteFunc(t.all, func(key K, _ *partner[K]) bool {
		if key == *new(K) {
			return false
		}
		_, exists := t.name(key)
		return !exists
	})
	t.charge((len(t.all) - before) * cost.Partner)
	t.untilPrune = len(t.all) + 1
}

func (t *partnerTable[K]) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.charge(-len(t.all) * cost.Partner)
	t.all, t.closed = nil, true
}

func (t *partnerTable[K]) breakdown() Breakdown {
	t.mu.Lock()
	all := maps.Clone(t.all)
	t.mu.Unlock()
	b := Breakdown{ByName: map[string]msgstat.Counts{}}
	for key, p := range all {
		if key == *new(K) {
			b.Rest = new(p.counts())
		} else if name, exists := t.name(key); exists {
			b.ByName[name] = p.counts()
		}
	}
	return b
}
