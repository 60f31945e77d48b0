package groups

import (
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
)

// Member describes a member of a group and its progress.
type Member struct {
	replica.Member
	Known bool // whether Lag is valid
	Lag   Lag
}

// Members returns the members in a group's Raft configuration, or nil if this node is not a member.
// Their lag is known only on the leader.
func (g *Groups) Members(id uint64) (list []Member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.groups[id]
	if p == nil || p.member == nil {
		return nil
	}
	return g.membersOf(p)
}

// membersOf is Members with mu held.
func (g *Groups) membersOf(p *group) (list []Member) {
	now, end := time.Now(), p.member.Standing().Last
	for _, m := range p.member.Members() {
		one := Member{Member: m}
		switch {
		case p.ledGroup == nil:
		case m.Node == g.node:
			one.Known = true
		default:
			p.lags.begin(p.ledGroup.leaderLog.ID(), now)
			one.Lag, one.Known = p.lags.of(m.Node, now, end, g.opts.Cluster.Reachable(m.Node))
		}
		list = append(list, one)
	}
	return list
}

// Standing returns the Raft progress of this node's member of a group. ok is false if it has none.
func (g *Groups) Standing(id uint64) (s replica.Standing, ok bool) {
	if member := g.member(id); member != nil {
		s = member.Standing()
		s.Fault = g.nameStream(s.Fault)
		return s, true
	}
	return s, false
}

// StateSize is replica.Group.StateSize, or zero if this node has no copy of the group.
func (g *Groups) StateSize(id, queue uint64) (count int, bytes int64) {
	if member := g.member(id); member != nil {
		return member.StateSize(queue)
	}
	return 0, 0
}

// LastTerm returns the term of the last entry in this node's log of a group, or 0.
func (g *Groups) LastTerm(id uint64) uint64 {
	if member := g.member(id); member != nil {
		return member.LastTerm()
	}
	return 0
}

// Stats are sums over the groups of which this node is a member.
type Stats struct {
	Groups, Led int
	// Faulty counts the groups listed by Faults. Damages counts how often damage was found since
	// startup.
	Faulty  int
	Damages uint64
	// Lag is the maximum over all members of the groups that this node leads.
	Lag Lag
	// Unsynced is how much of Settings.MaxUnsynced is in use.
	Unsynced int64
	// Standing holds the sum of each counter, and the highest commit latency.
	Standing replica.Standing
}

// Stats returns this node's replication stats.
func (g *Groups) Stats() (f Stats) {
	f.Damages = g.damages.Load()
	f.Unsynced = g.unsynced.Used()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range g.groups {
		if p.member == nil || meta.IsRecordGroup(p.id) {
			continue
		}
		if f.Groups++; p.member.Fault() != nil {
			f.Faulty++
		}
		s := p.member.Standing()
		f.Standing.Term += s.Term
		f.Standing.Last += s.Last
		f.Standing.Committed += s.Committed
		f.Standing.Applied += s.Applied
		f.Standing.Cut += s.Cut
		f.Standing.Missing += s.Missing
		f.Standing.CommitLatency = max(f.Standing.CommitLatency, s.CommitLatency)
		if p.ledGroup == nil {
			continue
		}
		f.Led++
		for _, m := range g.membersOf(p) {
			f.Lag.Entries, f.Lag.Time = max(f.Lag.Entries, m.Lag.Entries), max(f.Lag.Time, m.Lag.Time)
		}
	}
	return f
}
