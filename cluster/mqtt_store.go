package cluster

import (
	"context"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// MQTTStore returns this node's client of the vhosts' stores. It checks no permission.
func (b *Broker) MQTTStore() *mqttstore.Client { return b.mqtt }

// MQTTStore is Broker.MQTTStore. It may be used after Close.
func (a *Access) MQTTStore() *mqttstore.Client { return a.broker.mqtt }

// MQTTStores yields the vhosts and stats of the stores that this node leads.
func (b *Broker) MQTTStores(yield func(string, mqttstore.Stats) bool) {
	s := b.State()
	for v := range s.VHosts() {
		if q := s.AnyQueue(v.Name, meta.MQTTStore); q != nil {
			if e := b.engines.get(q.ID); e != nil && !yield(v.Name, e.mqtt.Stats()) {
				return
			}
		}
	}
}

// MQTTMemory returns the bytes of the stores of which this node has a copy, and their limit.
func (b *Broker) MQTTMemory() (used, limit int64) { return b.mqttBudget.Used(), b.mqttBudget.Limit() }

// mqttStored implements mqttstore.Budget.Stored.
func (b *Broker) mqttStored() (count int, bytes int64) {
	s := b.State()
	for v := range s.VHosts() {
		if q := s.AnyQueue(v.Name, meta.MQTTStore); q != nil {
			n, size := b.leaders.Replicas().StateSize(q.Group, q.ID)
			count, bytes = count+n, bytes+size
		}
	}
	return count, bytes
}

// MQTTStats sums the counts of the sessions and stores that a node leads.
type MQTTStats struct {
	mqttstore.Stats
	Sessions int
	Memory   int64 // see MQTTMemory
}

// MQTTStats visits all engines of this node.
func (b *Broker) MQTTStats() (sum MQTTStats) {
	state := b.State()
	sum.Memory, _ = b.MQTTMemory()
	for _, e := range b.engines.all() {
		if e.mqtt != nil {
			s := e.mqtt.Stats()
			sum.Retained, sum.RetainedBytes, sum.Waiting = sum.Retained+s.Retained, sum.RetainedBytes+s.RetainedBytes, sum.Waiting+s.Waiting
			sum.Refused, sum.Resent = sum.Refused+s.Refused, sum.Resent+s.Resent
			sum.Wills, sum.WillsPublished, sum.WillsRefused = sum.Wills+s.Wills, sum.WillsPublished+s.WillsPublished, sum.WillsRefused+s.WillsRefused
		} else if state.HoldsSession(e.def) {
			sum.Sessions++
		}
	}
	return sum
}

// mqttStores implements mqttstore.Stores.
type mqttStores struct{ broker *Broker }

func (s mqttStores) Spawn(task func()) bool { return s.broker.tasks.Spawn(task) }

func (s mqttStores) Find(vhost string) queue.Handle {
	if q := s.broker.State().AnyQueue(vhost, meta.MQTTStore); q != nil {
		return s.broker.engines.handle(q)
	}
	return nil
}

func (s mqttStores) Retains(vhost string) bool {
	q := s.broker.State().AnyQueue(vhost, meta.MQTTStore)
	return q != nil && !q.RetainsNothing()
}

func (s mqttStores) Prepare(vhost string, use mqttstore.Use) (queue.Handle, error) {
	b := s.broker
	a, err := b.Act(b.tasks.Staying(), nil, vhost)
	if err != nil {
		return nil, err
	}
	r := meta.Result{Queue: b.State().AnyQueue(vhost, meta.MQTTStore)}
	if r.Queue == nil {
		q := meta.Queue{VHost: vhost, Name: meta.MQTTStore, Type: meta.TypeStore, Durable: true}
		if use == mqttstore.ForWills && b.Adopted(upgrade.StoredWills) {
			q.Arguments = wire.Table{{Name: "x-retains", Value: wire.Bool(false)}}.Encode()
		}
		r, err = a.proposeReplicated(&q.Group, placement{leader: b.leaders.Place(false).Node, size: min(b.opts.GroupSize, MaxGroupSize)},
			func() (meta.Result, error) { return a.propose(meta.DeclareQueue{Queue: q}) })
	}
	if err == nil && use == mqttstore.ForRetained && r.Queue.RetainsNothing() {
		r, err = a.propose(meta.SetQueueArguments{ID: r.Queue.ID})
	}
	if err != nil {
		return nil, err
	}
	return b.engines.handle(r.Queue), nil
}

func (b *Broker) newMQTTEngine(q *meta.Queue, o *queue.Options) *mqttstore.Engine {
	routes := func() *routing.VHost { return b.routing.Load().VHost(q.VHost) }
	return mqttstore.New(mqttstore.Options{ID: q.ID, Log: o.Log.(mqttstore.Log), States: o.Recovered.States, Limit: b.opts.MaxRetainedBytes,
		Clock:  o.Clock,
		Routes: routes, Spawn: b.tasks.Spawn, Logger: b.log.With("vhost", q.VHost),
		Nodes: willNodes{b}, Budget: &b.mqttBudget,
		PublishWill: func(ctx context.Context, by mqttstore.Author, data []byte) bool {
			if !b.serves() { // it would be outdated by the time that a standby serves
				return b.State().Pairing().Role == meta.Standby
			}
			publish := b.wills.publisher.Load()
			if publish == nil || b.tasks.Staying().Err() != nil {
				return false
			}
			(*publish)(ctx, q.VHost, by, data)
			return b.tasks.Staying().Err() == nil // a node that stops refuses messages
		},
		Deleted: func(id uint64) bool { return b.State().Deleted(id) },
		Target: func(id uint64) *routing.Queue {
			def, v := b.State().QueueByID(id), routes()
			if def == nil || v == nil {
				return nil
			}
			if to := v.Present(&routing.Queue{Def: def}); to != nil && to.Def.ID == id {
				return to
			}
			return nil
		}})
}
