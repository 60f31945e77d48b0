package meta

import (
	"iter"
	"slices"

	"github.com/brokerd/brokerd/cluster/placement"
	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// SetZone sets Node.Zone. It is no part of PutNode, because a node must be able to register among
// older ones, which would choose other members for a replica group. Errors: ErrNoNode.
type SetZone struct{ Node, Zone string }

// PinQueues sets Queue.PinnedLeader and Queue.PinnedMembers, each unless it is nil. It skips queues
// that do not exist.
type PinQueues struct {
	IDs     []uint64
	Leader  *string
	Members *bool
}

func (c SetZone) apply(t *txn) (Result, error) {
	old, err := needNode(t, c.Node)
	if err != nil || old.Zone == c.Zone {
		return Result{}, err
	}
	n := *old
	n.Zone = c.Zone
	put(t, t.nodes, &n)
	return Result{}, nil
}

func (c PinQueues) apply(t *txn) (Result, error) {
	for _, id := range c.IDs {
		old, ok := t.queuesByID.Get(idKey(nil, id))
		if !ok {
			continue
		}
		q := *old
		if c.Leader != nil {
			q.PinnedLeader = *c.Leader
		}
		if c.Members != nil {
			q.PinnedMembers = *c.Members
		}
		t.replaceQueue(old, &q)
	}
	return Result{}, nil
}

func (c SetZone) encode() *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_SetZone{SetZone: &metav1.Node{Name: c.Node, Zone: c.Zone}}}
}

func (c PinQueues) encode() *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_PinQueues{PinQueues: &metav1.PinQueues{Ids: c.IDs, Leader: c.Leader, Members: c.Members}}}
}

// Zones returns the zones of the nodes, or nil if none has one.
func (s *State) Zones() placement.Zones { return zonesOf(s.Nodes()) }

func zonesOf(nodes iter.Seq[*Node]) (zones placement.Zones) {
	for n := range nodes {
		if n.Zone == "" {
			continue
		}
		if zones == nil {
			zones = placement.Zones{}
		}
		zones[n.Name] = n.Zone
	}
	return zones
}

// ReplicasOn counts the queues of the replica groups of which node is a member.
func (s *State) ReplicasOn(node string) (n int) {
	for g := range s.ReplicaGroups() {
		if slices.Contains(g.Members, node) {
			n += s.QueuesInGroup(g.ID)
		}
	}
	return n
}
