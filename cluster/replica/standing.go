package replica

import "github.com/hashicorp/raft"

// Role is what a member does in its group at the moment.
type Role string

// The roles of members.
const (
	Leads   Role = "leader"
	Follows Role = "follower"
	Stands  Role = "candidate" // for election
)

// Standing is how far this node's member is. The numbers are indexes of entries of the group's log.
type Standing struct {
	Role Role
	Term uint64 // of Raft
	// Last is the last entry that the member has, Committed the last that it knows a majority to have, and Applied the last that has taken
	// effect here. Cut is the last one that the log does not have any more, because what is left of it is in the node's store.
	Last, Committed, Applied, Cut uint64
	// Fault is Group.Fault. Fenced says that the member lacks entries that it may have acknowledged.
	Fault  error
	Fenced bool
}

// Standing returns how far this node's member is.
func (g *Group) Standing() Standing {
	s := Standing{Role: Follows, Term: g.raft.CurrentTerm(), Last: g.raft.LastIndex(), Committed: g.raft.CommitIndex(), Applied: g.Applied()}
	s.Fault, s.Fenced = g.Fault(), g.fence.Raised()
	switch g.raft.State() {
	case raft.Leader:
		s.Role = Leads
	case raft.Candidate:
		s.Role = Stands
	}
	if first, err := g.log.FirstIndex(); err == nil && first > 0 {
		s.Cut = first - 1
	}
	return s
}
