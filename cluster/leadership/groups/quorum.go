package groups

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// The metadata lists a group's desired members. The actual voters are in its Raft log, and only a
// leader can change them. The two can therefore differ for as long as a group has no leader, which
// is when the difference matters. Members of a leaderless group broadcast their voters.

// vacantTime is how long a group may lack a leader before it counts as leaderless.
const vacantTime = 3 * time.Second

// Quorum is this node's view of whether a group can commit.
type Quorum struct {
	// Voters have a vote in Raft. They may include nodes that were removed from the cluster.
	Voters []string
	// Missing are the voters that this node cannot reach.
	Missing []string
	// Leaderless is set if there has been no leader for longer than an election takes.
	Leaderless bool
}

// Majority reports whether more than half of the voters can be reached.
func (q Quorum) Majority() bool { return 2*len(q.Missing) < len(q.Voters) }

// Stalled reports whether the group cannot make progress.
func (q Quorum) Stalled() bool { return q.Leaderless || !q.Majority() }

// vacancy is what a node knows of a group without a leader. Groups.mu guards it.
type vacancy struct {
	since  time.Time // when the leader was first found missing; zero while there is one
	voters []string  // as reported by a member since then, or nil
	// resigned is when the leader of epoch last reported that the group has no leader.
	resigned time.Time
	epoch    uint64
}

// Quorum returns this node's view of a group. It asks no other node.
func (g *Groups) Quorum(def *meta.ReplicaGroup) Quorum {
	q := Quorum{Voters: def.Members}
	g.mu.Lock()
	if p := g.groups[def.ID]; p != nil {
		vacant := p.vacant()
		q.Leaderless = vacant && !p.vacancy.since.IsZero() && time.Since(p.vacancy.since) >= vacantTime
		if own := g.ownVoters(p); own != nil {
			q.Voters = own
		} else if vacant && p.vacancy.voters != nil {
			q.Voters = p.vacancy.voters
		}
	}
	g.mu.Unlock()
	q.Missing = g.unreachable(q.Voters)
	return q
}

// ownVoters returns the voters according to this node's log, or nil if this node is not among them:
// a member that is still catching up may have an old configuration. mu is held.
func (g *Groups) ownVoters(p *group) []string {
	if p.member != nil {
		if voters := votersOf(p.member); slices.Contains(voters, g.node) {
			return voters
		}
	}
	return nil
}

// unreachable returns those of nodes that this node cannot reach.
func (g *Groups) unreachable(nodes []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), g.opts.Cluster.Reachable)
}

// vacant reports whether this node reaches no leader of the group. Groups.mu is held.
func (p *group) vacant() bool {
	return !p.reached || p.vacancy.epoch == p.epoch && time.Since(p.vacancy.resigned) < reportTTL
}

// watchVacancy notes whether a group has a leader. A voter that knows none tells the other nodes.
func (g *Groups) watchVacancy(id uint64) {
	g.mu.Lock()
	p := g.of(id)
	var voters []string
	if p.vacant() {
		if voters = g.ownVoters(p); p.vacancy.since.IsZero() {
			p.vacancy.since = time.Now()
		}
	} else {
		p.vacancy = vacancy{}
	}
	g.mu.Unlock()
	if voters == nil {
		return
	}
	for _, node := range g.opts.Cluster.Reached() {
		g.opts.Cluster.Notify(node, &peerv1.Notice{Leaderless: &peerv1.Leaderless{Group: id, Voters: voters}})
	}
}

// noteLeaderless handles a voter's report that it knows no leader. Only a report from the leader
// itself marks the group as vacant, because another voter may merely be partitioned from it.
func (g *Groups) noteLeaderless(node string, l *peerv1.Leaderless) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.groups[l.GetGroup()]
	if p == nil {
		return
	}
	if p.vacancy.voters = l.GetVoters(); node == p.leader {
		p.vacancy.resigned, p.vacancy.epoch = time.Now(), p.epoch
	}
}
