package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttstore"
)

// standbyRoleIn returns what the cluster's role asks of its queues.
func standbyRoleIn(s *meta.State) queue.StandbyRole {
	switch p := s.Pairing(); {
	case p.Role == meta.Standby || p.Role == meta.Promoting:
		return queue.Copy
	case !s.Serves():
		return queue.Halted
	case p.Forced:
		return queue.Inherited
	}
	return queue.Serving
}

// PromotionGap is how many offsets a stream skips in a forced promotion. The former primary has given an
// unknown number of them to messages that this cluster lacks. A reader that resumes after those would
// miss new messages with the same offsets.
const PromotionGap = 4_000_000_000

// Unskipped returns the IDs of the streams that a forced promotion could not give their gap yet.
func Unskipped(p meta.Pairing) []uint64 {
	var spec struct{ Unskipped []uint64 }
	if p.Forced {
		_ = json.Unmarshal(p.Spec, &spec) // package standby has encoded it
	}
	return spec.Unskipped
}

// silentCopies returns the IDs of the queues that have not answered during a forced promotion. They
// stay copies until package standby has noted what they hold.
func silentCopies(s *meta.State) map[uint64]bool {
	if standbyRoleIn(s) != queue.Inherited {
		return nil
	}
	var spec struct{ Silent []uint64 }
	_ = json.Unmarshal(s.Pairing().Spec, &spec) // package standby has encoded it
	set := map[uint64]bool{}
	for _, id := range spec.Silent {
		set[id] = true
	}
	return set
}

// changesRoles reports whether a queue has another standby role in new than in old.
func changesRoles(old, new *meta.State) bool {
	if old.Pairing().Revision == new.Pairing().Revision {
		return false
	}
	return standbyRoleIn(old) != standbyRoleIn(new) || !maps.Equal(silentCopies(old), silentCopies(new))
}

// owedGaps implements stream.Options.OwedGaps. There are two, because the other cluster may have one
// from a promotion of its own.
func owedGaps(s *meta.State, id uint64) []uint32 {
	if s == nil || !slices.Contains(Unskipped(s.Pairing()), id) {
		return nil
	}
	return []uint32{PromotionGap, PromotionGap}
}

// serves is meta.State.Serves, and changes before the engines and connections do. It does not block.
func (b *Broker) serves() bool {
	s := b.applying.Load()
	return s == nil || s.Serves()
}

// dismissed revokes all connections if the cluster does not serve. mu is held.
func (b *Broker) dismissed(s *meta.State) []revocation {
	if s.Serves() {
		return nil
	}
	return []revocation{b.usage.revoke(s.Refusal(), func(*Access) bool { return true })}
}

// Rejoining returns Options.Rejoining.
func (b *Broker) Rejoining() bool { return b.opts.Rejoining }

// Connections counts the open connections of this node, those of links included.
func (b *Broker) Connections() int {
	return len(b.usage.connections(func(*Access) bool { return true })) + int(b.usage.lingering.Load())
}

// Linger counts a closing connection among Broker.Connections until its last messages have left.
func (a *Access) Linger() (done func()) {
	a.broker.usage.lingering.Add(1)
	return func() { a.broker.usage.lingering.Add(-1) }
}

// LastingID is ClusterID, but the same in both clusters of a pair.
func (b *Broker) LastingID() string { return cmp.Or(b.State().LastingID(), b.ClusterID()) }

// admitLosses tells a standby of the queues that this node starts with less than they had. The next run
// would not know of that any more.
func (b *Broker) admitLosses(ctx context.Context) {
	if err := b.cluster.NotifyStandbyOfLoss(ctx, b.LostAtStart); err != nil {
		b.log.Error("the standby cannot be told that this node has lost messages", "error", err)
	}
}

// LostAtStart reports whether this node has the only copy of q, and starts from an older disk or without
// the store that had it.
func (b *Broker) LostAtStart(q *meta.Queue) bool {
	older := b.cluster.Missed() > 0 || b.cluster.RolledBack() != nil
	return (older || (b.opts.StoreLost && q.Group == 0)) && b.State().OnlyOn(q, b.opts.NodeID)
}

// Engine is a queue that this node leads. It has either Queue or Stream.
type Engine struct {
	Def    *meta.Queue // as it was at the start of the engine
	Queue  *queue.Queue
	Stream *stream.Stream
	MQTT   *mqttstore.Engine // of a meta.MQTTStore
	Frozen bool              // a restore has yet to fill it
	Older  bool              // it has no other replica, and this node may have started without its last writes
}

// Engine starts the engine of a queue if needed. It returns nil unless this node leads the queue.
func (b *Broker) Engine(id uint64) *Engine {
	if q := b.State().QueueByID(id); q != nil && q.Group != 0 {
		b.leaders.Replicas().Led(q)
	}
	if e := b.engines.get(id); e != nil && !e.shelved.Load() {
		older := (b.cluster.Missed() > 0 || b.cluster.RolledBack() != nil) && b.State().OnlyOn(e.def, b.opts.NodeID)
		older = older || (b.opts.StoreUnsynced && e.def.Group == 0)
		return &Engine{e.def, e.queue, e.stream, e.mqtt, e.settings.Load().Frozen, older}
	}
	return nil
}

// DeclareLike declares a durable queue as another cluster has it, whatever the limits and defaults of
// this one are.
func (b *Broker) DeclareLike(ctx context.Context, like *meta.Queue) error {
	a, err := b.Act(ctx, nil, like.VHost)
	if err != nil {
		return err
	}
	return a.declareLike(like, nil)
}

func (a *Access) declareLike(like *meta.Queue, x *meta.Exchange) (err error) {
	q := meta.Queue{VHost: like.VHost, Name: like.Name, Type: like.Type, Durable: true, AutoDelete: like.AutoDelete, Arguments: like.Arguments,
		Creator: like.Creator, TwoPriorities: like.TwoPriorities, StrictPriorities: like.StrictPriorities, Paused: like.Paused,
		NamedQuorum: like.NamedQuorum, Former: like.Former, ManagedBy: like.ManagedBy}
	leader := a.broker.leaders.PlaceInTurn(int(uint16(like.ID))).Node
	declare := func() (meta.Result, error) {
		if x == nil {
			return a.propose(meta.DeclareQueue{Queue: q})
		}
		own := *x
		own.Owner = meta.Owner{} // a run of the other cluster
		for _, node := range []*string{&own.Leader, &own.Sequencer} {
			if *node != "" {
				*node = leader
			}
		}
		return a.propose(meta.DeclareExchange{Exchange: own, Group: q.Group})
	}
	if like.Group == 0 {
		q.Leader = leader
		_, err = declare()
		return err
	}
	args, _ := wire.ParseTable(q.Arguments) // unreadable arguments have no effect
	_, err = a.proposeReplicated(&q.Group, a.placementOf(&q, args, leader), declare)
	return err
}
