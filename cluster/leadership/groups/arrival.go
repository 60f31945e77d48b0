package groups

import (
	"errors"
	"slices"

	"github.com/brokerd/brokerd/internal/raftfence"
)

// Arriving counts the groups with messages in which this node has yet to become a voter with all its
// data. It leaves out stalled groups, which may be waiting for an operator. Once no group is left,
// the count stays zero: a replica that a node gets later must not take the node
// out of service.
func (g *Groups) Arriving() (n int) {
	if g.arrived.Load() {
		return 0
	}
	s := g.opts.Cluster.State()
	complete := true
	for def := range s.GroupsWithRecords() {
		due := s.HoldsMessages(def.ID) && slices.Contains(s.DueMembers(def), g.node)
		if !due || !g.fetches(def.ID) {
			continue
		}
		complete = false
		if !g.Quorum(def).Stalled() {
			n++
		}
	}
	if complete {
		g.arrived.Store(true)
	}
	return n
}

// fetches reports whether this node still needs a vote or data from the other members of a group.
func (g *Groups) fetches(id uint64) bool {
	member := g.member(id)
	if member == nil || !votes(member.Members(), g.node) {
		return true
	}
	s := member.Standing()
	return s.Fenced || errors.Is(s.Fault, raftfence.ErrCatchingUp)
}
