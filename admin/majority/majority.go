// Package majority decides whether a node can stop, leave or be removed without costing a Raft
// group its majority. The groups in question replicate the cluster's metadata and the quorum
// queues. A remaining voter counts only if it is running and has caught up.
//
// The input is the node and member lists of the admin API. The package does no I/O and keeps no
// state, so a node and brokerctl reach the same result, even in a cluster with nodes of earlier
// releases.
package majority

import (
	"fmt"
	"slices"
	"strings"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Way is the kind of a departure.
type Way int

// The kinds of departure.
const (
	Stop   Way = iota // it stops and keeps its votes
	Leave             // it gives up its votes while it runs
	Remove            // it is down, and the other voters take its votes away
)

// Departure describes a node that is about to stop, leave or be removed.
type Departure struct {
	Node  string // its name
	Way   Way
	Nodes []*adminv1.Node // all of the cluster
}

// Shortfall says why a Raft group has no majority without a node.
type Shortfall struct {
	Reason string
	// Lasting says that waiting does not help: the group has too few members to spare one.
	Lasting bool
}

// Metadata returns nil if the metadata group can do without the node.
func (d Departure) Metadata() *Shortfall {
	var voters []*adminv1.Member
	for _, n := range d.Nodes {
		if n.GetVoter() { // a node has caught up with the metadata before it is running
			voters = append(voters, &adminv1.Member{Node: n.GetName(), Voter: true, Level: true,
				Role: adminv1.MemberRole_MEMBER_ROLE_FOLLOWER})
		}
	}
	return d.Group(voters)
}

// Group returns nil if a group with these members can do without the node. While its members
// change, that must hold before, during and after the change. A group of one member has no
// majority to lose.
func (d Departure) Group(members []*adminv1.Member) *Shortfall {
	if len(members) < 2 {
		return nil
	}
	voters := slices.DeleteFunc(slices.Clone(members), func(m *adminv1.Member) bool { return !m.GetVoter() })
	if len(voters) == 0 { // no member has answered
		voters = members
	}
	wanted := slices.DeleteFunc(slices.Clone(members), (*adminv1.Member).GetLeaving)
	stages := [][]*adminv1.Member{voters, members, wanted}
	if d.Way == Remove { // the removal itself chooses the next members
		stages = stages[:1]
	}
	for _, stage := range stages {
		if reason := d.count(stage); reason != "" {
			return &Shortfall{Reason: reason, Lasting: d.Way != Leave && len(members) == 2 && len(wanted) == 2}
		}
	}
	return nil
}

// count says why voters have no majority without the node, "" if they have or it is none of them.
func (d Departure) count(voters []*adminv1.Member) string {
	others := slices.DeleteFunc(slices.Clone(voters), func(m *adminv1.Member) bool { return m.GetNode() == d.Node })
	if len(others) == len(voters) {
		return ""
	}
	if d.Way == Leave {
		voters = others
	}
	var unfit []string
	for _, m := range others {
		if why := d.unfit(m); why != "" {
			unfit = append(unfit, m.GetNode()+" "+why)
		}
	}
	left := len(others) - len(unfit)
	if left > len(voters)/2 {
		return ""
	}
	return strings.Join(slices.Insert(unfit, 0, fmt.Sprintf("%d of %d voters would be left", left, len(voters))), ", ")
}

// unfit says why a member does not count for a majority, "" if it does.
func (d Departure) unfit(m *adminv1.Member) string {
	i := slices.IndexFunc(d.Nodes, func(n *adminv1.Node) bool { return n.GetName() == m.GetNode() })
	if i < 0 {
		return "was removed"
	}
	drained := d.Nodes[i].GetState() == adminv1.NodeState_NODE_STATE_DRAINING
	switch {
	case drained && d.Way != Remove: // it may stop at any moment
		return "is drained"
	case !drained && d.Nodes[i].GetState() != adminv1.NodeState_NODE_STATE_RUNNING:
		return "is down"
	case m.GetRole() == adminv1.MemberRole_MEMBER_ROLE_UNSPECIFIED:
		return "has not opened its copy"
	case !m.GetVoter() || !m.GetLevel():
		return "is not known to have caught up"
	}
	return ""
}
