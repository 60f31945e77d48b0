package cluster

import (
	"errors"
	"fmt"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// DefaultGroupSize is the default number of replicas of a quorum queue.
const DefaultGroupSize = 3

// MaxGroupSize caps the number of replicas; larger requests are reduced to it. Each message waits
// for a majority, so more replicas would be slower and hardly safer.
const MaxGroupSize = 7

const (
	argGroupSize    = "x-quorum-initial-group-size"
	argTargetSize   = "x-quorum-target-group-size"
	policyGroupSize = "target-group-size"
)

// withDefaultType adds x-queue-type to a declaration without one if the default type is replicated
// and the flags allow it (docs/behaviour.md 5.11). It must not be used for server-named queues.
func (a *Access) withDefaultType(s *QueueSpec) {
	if s.Classic || !s.Durable || s.Exclusive || s.AutoDelete {
		return
	}
	if _, ok := s.Arguments.Get(argQueueType); ok {
		return
	}
	if kind := a.broker.queueTypeBy(a.State(), a.vhost); kind == typeQuorum || kind == typeStream {
		s.Arguments = append(s.Arguments[:len(s.Arguments):len(s.Arguments)], wire.Field{Name: argQueueType, Value: wire.String(kind)})
	}
}

// QueueTypeIn returns the default queue type of a vhost, or else of the configuration.
func (b *Broker) QueueTypeIn(vhost string) string { return b.queueTypeBy(b.State(), vhost) }

func (b *Broker) queueTypeBy(s *meta.State, vhost string) string {
	if v := s.VHost(vhost); v != nil && v.DefaultQueueType != "" {
		return v.DefaultQueueType
	}
	return b.opts.DefaultQueueType
}

// declaredType returns the type that the checked arguments of a declare ask for.
func declaredType(args wire.Table) string {
	if v, ok := args.Get(argQueueType); ok {
		return v.Str
	}
	return typeClassic
}

// groupSize returns the number of replicas for a new quorum queue, from its arguments and policies
// or else the configuration.
func (a *Access) groupSize(name string, args wire.Table) int {
	return a.broker.groupSizeBy(a.policies().ForQueue(name, typeQuorum), args)
}

// groupSizeBy is groupSize for a queue or an exchange to which these policies apply.
func (b *Broker) groupSizeBy(effective policy.Effective, args wire.Table) int {
	size := int64(b.opts.GroupSize)
	if v, ok := args.Get(argGroupSize); ok && v.ByValue().Int > 0 { // not validated for exchanges
		size = v.ByValue().Int
	}
	target, set := effective.Get(policyGroupSize)
	if v, ok := args.Get(argTargetSize); ok && validArgument(argTargetSize, args) && (!set || v.ByValue().Int < target.Number) {
		target.Number = v.ByValue().Int
	}
	size = max(size, target.Number)
	return int(min(size, MaxGroupSize))
}

// placement describes the Raft group that a queue is to be in.
type placement struct {
	leader  string // the preferred one
	size    int
	streams bool
}

// placementOf returns the placement of a new quorum queue or stream.
func (a *Access) placementOf(q *meta.Queue, args wire.Table, leader string) placement {
	if !q.IsStream() {
		return placement{leader: leader, size: a.groupSize(q.Name, args)}
	}
	size := int64(a.broker.opts.GroupSize)
	if set, _ := policy.QueueSettings(args, a.policies().ForQueue(q.Name, q.Type)); set.InitialClusterSize > 0 {
		size = set.InitialClusterSize
	}
	return placement{leader: leader, size: int(min(size, MaxGroupSize)), streams: true}
}

// replicaGroup returns the ID of a Raft group that matches p, creating one if necessary.
func (a *Access) replicaGroup(p placement) (uint64, error) {
	s := a.State()
	zones := s.Zones()
	declare := meta.DeclareReplicaGroup{Preferred: p.leader, Size: p.size, Streams: p.streams}
	for g := range s.ReplicaGroups() {
		if g.Preferred != p.leader || g.Size != p.size || g.Streams != p.streams {
			continue
		}
		if a.lacksVoters(g) && s.Knows(meta.FeatureStreams) {
			declare.OrOlder = declare.Except != 0 && s.MayStore(meta.FeatureOlderGroups)
			declare.Except = g.ID
		} else if e := zones.Exposure(g.Members); e == 0 || e <= zones.Exposure(s.ReplicaMembers(p.leader, p.size)) {
			return g.ID, nil
		}
		declare.Exact = true
	}
	declare.Members = s.ReplicaMembers(p.leader, p.size)
	r, err := a.propose(declare)
	if err != nil {
		return 0, err
	}
	return r.Group.ID, nil
}

// lacksVoters reports whether g confirms with a smaller majority than a new group would, because
// its later members have not caught up.
func (a *Access) lacksVoters(g *meta.ReplicaGroup) bool {
	half := a.broker.leaders.Replicas().VoterCount(g) / 2
	return half < g.Size/2 && half < len(a.State().ReplicaMembers(g.Preferred, g.Size))/2
}

// proposeReplicated sets *group and calls propose. It retries with another group if the removal of
// a node has deleted the first.
func (a *Access) proposeReplicated(group *uint64, p placement, propose func() (meta.Result, error)) (r meta.Result, err error) {
	for range maxDeclareAttempts {
		if *group, err = a.replicaGroup(p); err != nil {
			return meta.Result{}, err
		}
		if r, err = propose(); !errors.Is(err, meta.ErrNoReplicaGroup) {
			return r, err
		}
	}
	return r, err
}

// errLeaderless returns the error for a quorum queue without a leader, naming the unreachable
// members.
func (f *finder) errLeaderless(q *meta.Queue, r resource) error {
	var missing []string
	members := 0
	if g := f.cluster.State().ReplicaGroup(q.Group); g != nil {
		members = len(g.Members)
		for _, m := range g.Members {
			if !f.cluster.Reachable(m) {
				missing = append(missing, f.cluster.NodeName(m))
			}
		}
	}
	text := fmt.Sprintf("%s %s has no leader at the moment", q.StorageType(), r)
	if len(missing) == 0 {
		return LeaderAway{error: wire.Errorf(wire.InternalError, "%s", text)}
	}
	err := wire.Errorf(wire.InternalError, "%s; members that cannot be reached: %s", text, strings.Join(missing, ", "))
	if 2*len(missing) < members {
		return LeaderAway{error: err}
	}
	return err
}
