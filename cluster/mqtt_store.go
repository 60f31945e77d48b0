package cluster

import (
	"context"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/cluster/routing"
)

// Store returns this node's client of the vhosts' stores. It checks no permission.
func (mq *MQTT) Store() *mqttstore.Client { return mq.store }

// MQTTStore is MQTT.Store. It may be used after Close.
func (a *Access) MQTTStore() *mqttstore.Client { return a.broker.mqtt.store }

// KeepDeletionsWhile sets mqttstore.Options.AwaitsOlder for all stores.
func (mq *MQTT) KeepDeletionsWhile(awaitsOlder func() bool) { mq.awaitsOlder.Store(&awaitsOlder) }

// Stores yields the vhosts and stats of the stores that this node leads.
func (mq *MQTT) Stores(yield func(string, mqttstore.Stats) bool) {
	s := mq.cluster.State()
	for v := range s.VHosts() {
		if q := s.AnyQueue(v.Name, meta.MQTTStore); q != nil {
			if e := mq.engines.get(q.ID); e != nil && !yield(v.Name, e.mqtt.Stats()) {
				return
			}
		}
	}
}

// Memory returns the bytes of the stores of which this node has a copy, and their limit.
func (mq *MQTT) Memory() (used, limit int64) { return mq.budget.Used(), mq.budget.Limit() }

// stored implements mqttstore.Budget.Stored.
func (mq *MQTT) stored() (count int, bytes int64) {
	s := mq.cluster.State()
	for v := range s.VHosts() {
		if q := s.AnyQueue(v.Name, meta.MQTTStore); q != nil {
			n, size := mq.leaders.Replicas().StateSize(q.Group, q.ID)
			count, bytes = count+n, bytes+size
		}
	}
	return count, bytes
}

// MQTTStats sums the counts of the sessions and stores that a node leads.
type MQTTStats struct {
	mqttstore.Stats
	Sessions int
	Memory   int64 // see MQTT.Memory
}

// Stats visits all engines of this node.
func (mq *MQTT) Stats() (sum MQTTStats) {
	state := mq.cluster.State()
	sum.Memory, _ = mq.Memory()
	for _, e := range mq.engines.all() {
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
type mqttStores struct{ mqtt *MQTT }

func (s mqttStores) Spawn(task func()) bool { return s.mqtt.tasks.Spawn(task) }

func (s mqttStores) KnowChanges() bool { return s.mqtt.cluster.State().Knows(meta.FeatureMQTTChanges) }

func (s mqttStores) Find(vhost string) queue.Handle {
	if q := s.mqtt.cluster.State().AnyQueue(vhost, meta.MQTTStore); q != nil {
		return s.mqtt.engines.handle(q)
	}
	return nil
}

func (s mqttStores) Retains(vhost string) bool {
	q := s.mqtt.cluster.State().AnyQueue(vhost, meta.MQTTStore)
	return q != nil && !q.RetainsNothing()
}

func (s mqttStores) Prepare(vhost string, use mqttstore.Use) (queue.Handle, error) {
	mq := s.mqtt
	a, err := mq.act(mq.tasks.Staying(), nil, vhost)
	if err != nil {
		return nil, err
	}
	r := meta.Result{Queue: mq.cluster.State().AnyQueue(vhost, meta.MQTTStore)}
	if r.Queue == nil {
		q := meta.Queue{VHost: vhost, Name: meta.MQTTStore, Type: meta.TypeStore, Durable: true}
		if use == mqttstore.ForWills && mq.wills.areStored() {
			q.Arguments = wire.Table{{Name: "x-retains", Value: wire.Bool(false)}}.Encode()
		}
		r, err = a.proposeReplicated(&q.Group, placement{leader: mq.cluster.Run().Node, size: min(mq.opts.GroupSize, MaxGroupSize)},
			func() (meta.Result, error) { return a.propose(meta.DeclareQueue{Queue: q}) })
	}
	if err == nil && use == mqttstore.ForRetained && r.Queue.RetainsNothing() {
		r, err = a.propose(meta.SetQueueArguments{ID: r.Queue.ID})
	}
	if err != nil {
		return nil, err
	}
	return mq.engines.handle(r.Queue), nil
}

// leadVerifier returns mqttstore.Options.VerifyLead for a store. Raft's lease does not cover a
// suspended process, nor broken links, after which the other members elect a leader at once.
func (mq *MQTT) leadVerifier(store uint64, lead queue.Lead) func() {
	pauses := lead.Pauses()
	return func() {
		before := pauses
		if pauses = lead.Pauses(); pauses != before || !mq.reachesMajority(store) {
			lead.ProposeNoop()
		}
	}
}

// reachesMajority reports whether most members of a store's group answer this node.
func (mq *MQTT) reachesMajority(store uint64) bool {
	s := mq.cluster.State()
	q := s.QueueByID(store)
	if q == nil || s.ReplicaGroup(q.Group) == nil {
		return false
	}
	members, reached := s.ReplicaGroup(q.Group).Members, 0
	for _, node := range members {
		if (willNodes{mq.cluster}).Reachable(node) {
			reached++
		}
	}
	return 2*reached > len(members)
}

func (mq *MQTT) newEngine(q *meta.Queue, o *queue.Options) *mqttstore.Engine {
	routes := func() *routing.VHost { return mq.routing.Load().VHost(q.VHost) }
	return mqttstore.New(mqttstore.Options{ID: q.ID, Log: o.Log.(mqttstore.Log), States: o.Recovered.States, Limit: mq.opts.MaxRetainedBytes,
		Clock: o.Clock, VHost: q.VHost, State: mq.cluster.State,
		AwaitsOlder: func() bool {
			awaits := mq.awaitsOlder.Load()
			return awaits != nil && (*awaits)()
		},
		Routes: routes, Spawn: mq.tasks.Spawn, Logger: mq.log.With("vhost", q.VHost),
		Nodes: willNodes{mq.cluster}, Budget: &mq.budget, VerifyLead: mq.leadVerifier(q.ID, o.Lead),
		PublishWill: func(ctx context.Context, by mqttstore.Author, data []byte) bool {
			if !mq.serves() { // it would be outdated by the time that a standby serves
				return mq.cluster.State().Pairing().Role == meta.Standby
			}
			publish := mq.wills.publisher.Load()
			if publish == nil || mq.tasks.Staying().Err() != nil {
				return false
			}
			(*publish)(ctx, q.VHost, by, data)
			return mq.tasks.Staying().Err() == nil // a node that stops refuses messages
		},
		AwaitRoom: mq.awaitRoom,
		Deleted:   func(id uint64) bool { return mq.cluster.State().Deleted(id) },
		Target: func(id uint64) *routing.Queue {
			def, v := mq.cluster.State().QueueByID(id), routes()
			if def == nil || v == nil {
				return nil
			}
			if to := v.Present(&routing.Queue{Def: def}); to != nil && to.Def.ID == id {
				return to
			}
			return nil
		}})
}
