package groups

import (
	"time"

	"github.com/brokerd/brokerd/cluster/replica"
)

// Member is what the leader of a group knows of a member.
type Member struct {
	replica.Member
	Known bool // whether Lag is
	Lag   Lag
}

// Members returns what this node knows of the members that a group has by its log: how far they are if it leads the group, else only who they are.
// It is nil if this node is no member.
func (g *Groups) Members(id uint64) (list []Member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.groups[id]
	if p == nil || p.member == nil {
		return nil
	}
	return g.membersOf(p)
}

// membersOf does what Members does. mu is held.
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

// Standing returns how far this node's member of a group is; ok is false if it has none.
func (g *Groups) Standing(id uint64) (s replica.Standing, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.groups[id]
	if p == nil || p.member == nil {
		return s, false
	}
	return p.member.Standing(), true
}

// LastTerm returns the term of the last entry that this node's member of a group has, 0 if there is none.
func (g *Groups) LastTerm(id uint64) uint64 {
	g.mu.Lock()
	p := g.groups[id]
	var member *replica.Group
	if p != nil {
		member = p.member
	}
	g.mu.Unlock()
	if member == nil {
		return 0
	}
	return member.LastTerm()
}

// Stats are sums over the groups of which this node is a member.
type Stats struct {
	Groups, Led int
	// Faulty is the number of groups of which this node's copy does not count, and Damages how often
	// damage was found since the start.
	Faulty  int
	Damages uint64
	// Lag is that of the member which is furthest behind, of the groups that this node leads.
	Lag Lag
	// Standing has the sums of the numbers.
	Standing replica.Standing
}

// Stats returns the figures of this node.
func (g *Groups) Stats() (f Stats) {
	f.Damages = g.damages.Load()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range g.groups {
		if p.member == nil {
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
