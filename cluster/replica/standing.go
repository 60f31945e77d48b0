package replica

import (
	"time"

	"github.com/hashicorp/raft"
)

// Role is a member's current Raft role.
type Role string

// The roles of members.
const (
	Leads   Role = "leader"
	Follows Role = "follower"
	Stands  Role = "candidate"
)

// Standing is the Raft status of this node's member.
type Standing struct {
	Role Role
	Term uint64 // the current Raft term
	// The indexes of the last entry that is stored, known to be committed, applied, and removed by
	// compaction.
	Last, Committed, Applied, Cut uint64
	// CommitLatency is how long the last entry took from proposal to application. It is 0 unless
	// this member leads.
	CommitLatency time.Duration
	// Fault is the result of Group.Fault. Fenced is true if the member may lack entries that it has
	// acknowledged.
	Fault  error
	Fenced bool
	// Missing is how many bytes of streams the member has yet to copy or repair.
	Missing int64
}

// Standing returns the Raft status of this node's member.
func (g *Group) Standing() Standing {
	s := Standing{Role: Follows, Term: g.raft.CurrentTerm(), Last: g.raft.LastIndex(), Committed: g.raft.CommitIndex(), Applied: g.Applied()}
	s.Fault, s.Fenced = g.Fault(), g.fence.Raised()
	if g.opts.Streams {
		if l := g.member.streams.lack.Load(); l != nil {
			s.Missing = l.bytes
		}
	}
	switch g.raft.State() {
	case raft.Leader:
		s.Role, s.CommitLatency = Leads, time.Duration(g.latency.Load())
	case raft.Candidate:
		s.Role = Stands
	}
	if first, err := g.log.FirstIndex(); err == nil && first > 0 {
		s.Cut = first - 1
	} else if end := g.snapshots.end.Load(); end != nil {
		s.Cut = end.Index
	}
	return s
}

// SegmentBytes returns the size of the blocks in this member's segments.
func (g *Group) SegmentBytes() (n int64) {
	if !g.opts.Streams {
		return 0
	}
	g.member.mu.RLock()
	defer g.member.mu.RUnlock()
	for st := range g.member.state.streams {
		n += st.flushed().Bytes() - st.missing()
	}
	return n
}
