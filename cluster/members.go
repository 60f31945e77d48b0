package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
)

// MembersChange gives quorum queues a copy on a node, or takes it away.
type MembersChange struct {
	Node   string // id
	Remove bool
	// Wanted says for which queues.
	Wanted func(*meta.Queue) bool
	Even   bool // only those that have an even number of members
	DryRun bool // only say what would change
}

// ChangedMembers are queues that share their members.
type ChangedMembers struct {
	Queues, Along []*meta.Queue // those wanted, and others of their group, which change along while a node of an earlier release is there
	Members       []string      // node ids; those that they have still if Err is set
	Err           error
}

// ChangeMembers does what c says, group by group. Queues that are as they are to be are not in the answer.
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
		list = append(list, b.changeMembers(ctx, def, *g, &c)...)
	}
	return list
}

// changeMembers changes those of the wanted queues of a group.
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

// changedMembers returns those that a group has after a change, or why it cannot have them.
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

// leavesGroup says whether n queues of the group def go to another one to be as next says. Otherwise their group changes, which copies nothing that its members
// have. The last queue of a group follows those that have left before it, so that there are no more groups in the end than there were.
func leavesGroup(s *meta.State, def, next *meta.ReplicaGroup, n int) bool {
	switch {
	case !s.KnowsRegrouping():
		return false
	case n < s.QueuesInGroup(def.ID):
		return true
	}
	for g := range s.ReplicaGroups() {
		if g.Preferred == next.Preferred && g.Size == next.Size && slices.Equal(g.Members, next.Members) {
			return n == 1
		}
	}
	return false
}

// regroup has queues of the group def go to one like next, one after the other.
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

// PreferLeader has a quorum queue go to a group that a member is to lead, unless its own group is the one to get that leader. It says whether the queue has gone.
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
