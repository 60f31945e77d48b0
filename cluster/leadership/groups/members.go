package groups

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

const (
	// watchEvery is the interval of group maintenance.
	watchEvery = time.Second
	// settleTime is how long a preferred leader must be back before leadership returns to it.
	settleTime = 30 * time.Second
)

// watch is the maintenance loop. It reconciles each group's Raft configuration with the metadata,
// and the metadata with the available nodes.
func (g *Groups) watch() {
	tick := clock.NewTicker(watchEvery)
	defer tick.Stop()
	used := lastUse{}
	for tasks.Await(tick.C(), g.opts.Tasks.Leaving()) {
		own := g.own() // before the state, so that a group missing there is really deleted
		s := g.opts.Cluster.State()
		g.Follow(s) // reopens members that were closing during the last change
		for _, p := range own {
			member := g.member(p.id)
			switch def := s.ReplicaGroup(p.id); {
			case member == nil: // it is being closed
			case def == nil:
				g.leaveGroup(p, member)
			default:
				g.reconcile(p, def, member)
			}
		}
		for def := range s.GroupsWithRecords() {
			g.watchVacancy(def.ID)
		}
		g.dropEmpty(s, used)
		g.reviveRecords(s)
		if g.opts.Cluster.Meta().IsLeader() {
			g.plan(s)
		} else {
			clear(g.away)
		}
	}
}

// giveAwayTime bounds GiveAway.
const giveAwayTime = 30 * time.Second

// GiveAway transfers leadership of all groups that have another member, for a drain. It retries
// until none is left, ctx ends or giveAwayTime has passed.
func (g *Groups) GiveAway(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, giveAwayTime)
	defer cancel()
	for {
		left := 0
		for _, p := range g.ownForUsers() {
			g.mu.Lock()
			member, leads := p.member, p.member != nil && p.ledGroup != nil
			g.mu.Unlock()
			if leads && len(member.Members()) > 1 {
				left++
				if err := g.transfer(p, ""); err != nil {
					g.opts.Logger.Warn("a group of replicated queues could not be given to another node, trying again", "group", p.id, "error", err)
				}
			}
		}
		if left == 0 {
			return
		}
		if !tasks.Sleep(ctx, failoverPoll) {
			return
		}
	}
}

// Patience returns how long to keep trying so that the caller still receives the reason for a
// refusal: four fifths of the time until ctx's deadline, or usual if it has none.
func Patience(ctx context.Context, usual time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline) / 5 * 4
	}
	return usual
}

// ReplaceDrained replaces a drained member of a group with a spare node, so that this node can be
// drained too. Without a spare node it does nothing: a drain never reduces the number of copies.
func (g *Groups) ReplaceDrained(ctx context.Context, def *meta.ReplicaGroup) {
	i := slices.IndexFunc(def.Members, func(m string) bool { return m != g.node && g.opts.Cluster.Draining(m) })
	if i >= 0 && slices.Contains(def.Members, g.node) {
		g.refill(ctx, g.opts.Cluster.State(), def, slices.Delete(slices.Clone(def.Members), i, i+1))
	}
}

// own returns the groups of which this node is a member.
func (g *Groups) own() (list []*group) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range g.groups {
		if p.member != nil {
			list = append(list, p)
		}
	}
	return list
}

// reconcile does one round of maintenance for a group. A follower reports its progress. The leader
// changes the Raft configuration and returns leadership to the preferred member.
func (g *Groups) reconcile(p *group, def *meta.ReplicaGroup, member *replica.Group) {
	g.mu.Lock()
	if slices.Contains(def.Members, g.node) {
		p.out = false // it may be waiting to be added
	}
	leads, leader, out := p.ledGroup != nil, p.leader, p.out
	g.mu.Unlock()
	if !leads && !slices.Contains(def.Members, g.node) && out {
		g.leaveGroup(p, member) // this node has been replaced
		return
	}
	if !leads {
		if leader != "" {
			s := member.Standing()
			if member.Fault() != nil {
				s.Applied, s.Last = 0, 1 // a faulty member must not lead or count as caught up
			}
			g.opts.Cluster.Notify(leader, &peerv1.Notice{Level: &peerv1.Level{Group: p.id, Index: s.Applied, Last: s.Last}})
		}
		return
	}
	g.noteLag(p.id, g.node, nil)
	ready := g.newcomersCaughtUp(p, def.Members, member.Members())
	done, err := member.Change(def.Members, func(node string) bool { return ready && g.opts.Cluster.Reachable(node) && g.caughtUp(p, node) })
	if err != nil {
		g.opts.Logger.Warn("the members of a group of replicated queues could not be changed, trying again", "group", p.id, "error", err)
	}
	g.reportVoters(def, votersOf(member))
	slow := g.opts.Cluster.Slow(g.node)
	if slow {
		g.relieve(p, def, member)
	}
	caughtUp := g.caughtUp(p, def.Preferred) && votes(member.Members(), def.Preferred)
	g.mu.Lock()
	now := member.Applied()
	p.applied, p.appliedNext = cmp.Or(p.appliedNext, now), now
	g.mu.Unlock()
	// A transfer to a lagging member would stall the group until it has caught up.
	if done && !slow && def.Preferred != g.node && g.stable(def.Preferred) && caughtUp {
		if err := g.transfer(p, def.Preferred); err != nil {
			g.opts.Logger.Warn("a group of replicated queues could not be given back to its node, trying again", "group", p.id, "error", err)
		}
	}
}

// caughtUp reports whether node has reached the leader's applied index of the last reconcile but
// one. Its report may be as old as the last one, and a follower always applies after its leader.
func (g *Groups) caughtUp(p *group, node string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return p.appliedBy[node] >= p.applied && p.applied > 0
}

// newcomersCaughtUp reports whether all reachable nodes that are to become voters have caught up.
func (g *Groups) newcomersCaughtUp(p *group, want []string, members []replica.Member) bool {
	return !slices.ContainsFunc(want, func(node string) bool {
		return node != g.node && !votes(members, node) && !g.caughtUp(p, node) && g.opts.Cluster.Reachable(node)
	})
}

// leaveGroup closes this node's member and deletes its data, after the group has removed it or been
// deleted. If the node is added again, it fetches a fresh copy.
func (g *Groups) leaveGroup(p *group, member *replica.Group) {
	g.opening.Lock()
	defer g.opening.Unlock()
	def := g.opts.Cluster.State().ReplicaGroup(p.id) // the node may have been added again
	g.mu.Lock()
	if p.member != member || g.closed || def != nil && slices.Contains(def.Members, g.node) {
		g.mu.Unlock()
		return
	}
	p.member = nil // p.opened stays set, so Follow does not reopen it
	g.mu.Unlock()
	if err := member.Close(); err != nil {
		g.opts.Logger.Warn("a group of replicated queues did not end in order", "group", p.id, "error", err)
	}
	if err := member.Delete(); err != nil {
		g.opts.Logger.Warn("what is left of a group of replicated queues could not be deleted", "group", p.id, "error", err)
	}
	g.mu.Lock()
	p.opened, p.out = false, false
	g.mu.Unlock()
	g.loggerOf(p.id).Info("this node has no copy of a group of replicated queues any more", "group", p.id)
	g.Follow(g.opts.Cluster.State())
}

func votes(members []replica.Member, node string) bool {
	return slices.Contains(members, replica.Member{Node: node, Voter: true})
}

// stable reports whether node has been reachable, in service and not slow for settleTime.
func (g *Groups) stable(node string) bool {
	c := g.opts.Cluster
	n := c.State().Node(node)
	if n == nil || n.Draining || n.Ended || !c.Reachable(node) || c.Slow(node) {
		g.mu.Lock()
		delete(g.since, node)
		g.mu.Unlock()
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	since, ok := g.since[node]
	if !ok {
		g.since[node] = time.Now()
		return false
	}
	return time.Since(since) >= settleTime
}

// plan adds members to groups below their target size and replaces members that have been
// unreachable for too long. It runs on the metadata leader.
func (g *Groups) plan(s *meta.State) {
	for def := range s.GroupsWithRecords() {
		left := def.Members
		for _, node := range def.Members {
			if g.dueForReplacement(node) && len(left) == len(def.Members) { // one at a time
				left = slices.DeleteFunc(slices.Clone(left), func(m string) bool { return m == node })
			}
		}
		if len(left) < def.Size {
			g.refill(g.opts.Tasks.Context(), s, def, left)
		}
	}
}

// refill proposes the members in left plus new ones up to the target size. It does nothing if there
// are no new ones or one of them is unreachable.
func (g *Groups) refill(ctx context.Context, s *meta.State, def *meta.ReplicaGroup, left []string) {
	members := s.ReplicaMembers(def.Preferred, def.Size, left...)
	replaced := !slices.ContainsFunc(members, func(m string) bool { return !slices.Contains(left, m) && !g.opts.Cluster.Reachable(m) })
	if len(members) <= len(left) || !replaced {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, watchEvery)
	defer cancel()
	if _, err := g.opts.Cluster.Meta().Propose(ctx, meta.ChangeReplicaGroup{ID: def.ID, From: def.Members, Members: members}); err != nil {
		g.opts.Logger.Warn("a group of replicated queues could not get other members, trying again", "group", def.ID, "error", err)
		return
	}
	g.loggerOf(def.ID).Info("a group of replicated queues gets other members", "group", def.ID, "before", def.Members, "now", members)
}

// dueForReplacement reports whether node has been unreachable for Options.ReplaceAfter.
func (g *Groups) dueForReplacement(node string) bool {
	if node == g.node || g.opts.Cluster.Reachable(node) {
		delete(g.away, node)
		return false
	}
	since, ok := g.away[node]
	if !ok {
		since = time.Now()
		g.away[node] = since
	}
	return g.opts.ReplaceAfter > 0 && time.Since(since) >= g.opts.ReplaceAfter
}
