package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
)

// MembersChange adds or removes one node as a replica of quorum queues and streams.
type MembersChange struct {
	Node   string // id
	Remove bool
	// Wanted selects the queues.
	Wanted func(*meta.Queue) bool
	Even   bool // select only queues with an even number of members
	DryRun bool // report the result without changing anything
}

// ChangedMembers is the result of a MembersChange for queues that share a Raft group.
type ChangedMembers struct {
	// Queues were selected. Along are the group's other queues, which change too while the cluster
	// has a node too old to move queues between groups.
	Queues, Along []*meta.Queue
	Members       []string // node IDs; the unchanged members if Err is set
	Err           error
}

// ChangeMembers applies c, one Raft group at a time. The result omits queues that need no change.
func (b *Broker) ChangeMembers(ctx context.Context, c MembersChange) (list []ChangedMembers) {
	s := b.State()
	found := map[uint64]*ChangedMembers{}
	for q := range s.AllQueues() {
		if q.Group == 0 {
			continue
		}
		g := found[q.Group]
		if g == nil {
			g = &ChangedMembers{}
			found[q.Group] = g
		}
		if c.Wanted(q) {
			g.Queues = append(g.Queues, q)
		} else {
			g.Along = append(g.Along, q)
		}
	}
	for def := range s.ReplicaGroups() {
		g := found[def.ID]
		if g == nil || len(g.Queues) == 0 || slices.Contains(def.Members, c.Node) != c.Remove || c.Even && len(def.Members)%2 != 0 {
			continue
		}
		changed := b.changeMembers(ctx, def, *g, &c)
		if list = append(list, changed...); !c.DryRun {
			b.pinMembers(ctx, changed)
		}
	}
	return list
}

// pinMembers keeps balancing from undoing the changes that succeeded.
func (b *Broker) pinMembers(ctx context.Context, list []ChangedMembers) {
	pin := meta.PinQueues{Members: new(true)}
	for _, changed := range list {
		for _, q := range changed.Queues {
			if changed.Err == nil {
				pin.IDs = append(pin.IDs, q.ID)
			}
		}
	}
	b.leaders.Pin(ctx, pin)
}

// changeMembers applies c to the selected queues of one group.
func (b *Broker) changeMembers(ctx context.Context, def *meta.ReplicaGroup, g ChangedMembers, c *MembersChange) []ChangedMembers {
	members, err := b.changedMembers(def, c)
	if err != nil {
		return []ChangedMembers{{Queues: g.Queues, Members: def.Members, Err: err}}
	}
	next := groups.WithMembers(def, members)
	leave := leavesGroup(b.State(), def, next, len(g.Queues))
	if g.Members = members; leave {
		g.Along = nil
	}
	if leave && def.Streams && !c.DryRun {
		if leave, err = b.separate(ctx, groups.ErrCannotChange, def, g.Queues); err != nil {
			return []ChangedMembers{{Queues: g.Queues, Members: def.Members, Err: err}}
		}
	}
	switch {
	case c.DryRun:
	case leave:
		return b.regroup(ctx, g.Queues, def, next)
	default:
		if g.Err = b.leaders.Replicas().ChangeMembers(ctx, def, next); g.Err != nil {
			g.Members = def.Members
		}
	}
	return []ChangedMembers{g}
}

// changedMembers returns the group's members after c, or the reason why c is refused.
func (b *Broker) changedMembers(def *meta.ReplicaGroup, c *MembersChange) ([]string, error) {
	members := slices.Clone(def.Members)
	switch {
	case !c.Remove && len(members) >= MaxGroupSize:
		return nil, fmt.Errorf("%w: a queue can have %d copies at most", groups.ErrCannotChange, MaxGroupSize)
	case !c.Remove:
		members = append(members, c.Node)
		slices.Sort(members)
	case len(members) == 1:
		return nil, fmt.Errorf("%w: %s has the only copy", groups.ErrCannotChange, b.cluster.NodeName(c.Node))
	default:
		members = slices.DeleteFunc(members, func(m string) bool { return m == c.Node })
	}
	return members, b.leaders.Replicas().CheckMembers(def, members)
}

// leavesGroup reports whether n queues should move from the group def to a group like next.
// Otherwise def itself is reconfigured, which copies nothing to its existing members. The last
// queue of a group follows those that left before it, so that the number of groups does not grow.
func leavesGroup(s *meta.State, def, next *meta.ReplicaGroup, n int) bool {
	switch {
	case !s.Knows(meta.FeatureRegrouping):
		return false
	case n < s.QueuesInGroup(def.ID):
		return true
	case def.Streams: // a group costs less than the copy of a stream
		return false
	}
	for g := range s.ReplicaGroups() {
		if g.Preferred == next.Preferred && g.Size == next.Size && !g.Streams && slices.Equal(g.Members, next.Members) {
			return n == 1
		}
	}
	return false
}

// regroupCost is the fixed cost of moving a stream to another group, in bytes copied.
const regroupCost = 4 << 20

// separate prepares a change of some streams of the group def. Leaving a group means being copied,
// so the smaller side leaves. If that is the selected streams, separate only reports it. Otherwise
// it moves the others to a group with the same members and leader, and def itself can change.
// Refusals wrap what.
func (b *Broker) separate(ctx context.Context, what error, def *meta.ReplicaGroup, selected []*meta.Queue) (leave bool, err error) {
	var others []*meta.Queue
	for q := range b.State().AllQueues() {
		if q.Group == def.ID && !slices.ContainsFunc(selected, func(s *meta.Queue) bool { return s.ID == q.ID }) {
			others = append(others, q)
		}
	}
	var saved int64 // by moving the others instead
	for i, q := range slices.Concat(selected, others) {
		a, err := b.CallStream(q, stream.Request{Op: stream.OpStats})
		if err != nil && !errors.Is(err, queue.ErrGone) {
			return false, &groups.Refusal{What: what, Reason: fmt.Sprintf("stream '%s' has no leader", q.Name), Later: true}
		}
		if cost := regroupCost + a.Stats.Bytes; i < len(selected) {
			saved += cost
		} else if saved -= cost; saved < regroupCost {
			return true, nil
		}
	}
	for _, q := range others {
		if err := b.leaders.Regroup(ctx, what, q, def, def); err != nil && !errors.Is(err, meta.ErrNoQueue) {
			return false, err
		}
	}
	return false, nil
}

// regroup moves queues, one at a time, from the group def to a group like next.
func (b *Broker) regroup(ctx context.Context, queues []*meta.Queue, def, next *meta.ReplicaGroup) (list []ChangedMembers) {
	for _, q := range queues {
		one := ChangedMembers{Queues: []*meta.Queue{q}, Members: next.Members}
		if one.Err = b.leaders.Regroup(ctx, groups.ErrCannotChange, q, def, next); one.Err != nil {
			one.Members = def.Members
		}
		list = append(list, one)
	}
	return list
}

// PreferLeader moves a quorum queue to a group whose preferred leader is node. It returns false if
// the queue stays, in which case its own group should get that leader.
func (b *Broker) PreferLeader(ctx context.Context, q *meta.Queue, def *meta.ReplicaGroup, node string) (gone bool, err error) {
	next := &meta.ReplicaGroup{Members: def.Members, Size: def.Size, Preferred: node}
	if def.Preferred == node || !leavesGroup(b.State(), def, next, 1) {
		return false, nil
	}
	if err := b.leaders.Replicas().CheckLeader(def, node); err != nil {
		return false, err
	}
	if err := b.leaders.Replicas().CheckMembers(def, def.Members); err != nil {
		return false, groups.Refuse(groups.ErrCannotHandOver, err)
	}
	if def.Streams {
		if leave, err := b.separate(ctx, groups.ErrCannotHandOver, def, []*meta.Queue{q}); !leave {
			return false, err
		}
	}
	return true, b.leaders.Regroup(ctx, groups.ErrCannotHandOver, q, def, next)
}

// WithoutMajority counts the quorum queues that have no leader, or of whose voters this node
// reaches no majority.
func (b *Broker) WithoutMajority() (n int) {
	s := b.State()
	for def := range s.ReplicaGroups() {
		if b.leaders.Replicas().Quorum(def).Stalled() {
			n += s.QueuesInGroup(def.ID)
		}
	}
	return n
}
