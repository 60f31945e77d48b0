package groups

import (
	"context"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/clock"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

const (
	// watchEvery is how often the members of groups are looked after.
	watchEvery = time.Second
	// settleTime is how long a node has to be back before it is given the lead of its groups again.
	settleTime = 30 * time.Second
)

// watch brings the members of groups in line with the metadata, and those with the nodes that there are.
func (g *Groups) watch() {
	tick := clock.NewTicker(watchEvery)
	defer tick.Stop()
	used := lastUse{}
	for {
		select {
		case <-tick.C():
		case <-g.opts.Tasks.Leaving():
			return
		}
		own := g.own() // before the state, which has all of them, unless they were deleted
		s := g.opts.Cluster.State()
		g.Follow(s) // whatever was closed when it last changed
		for _, p := range own {
			member := g.memberOf(p)
			switch def := s.ReplicaGroup(p.id); {
			case member == nil: // it is being closed
			case def == nil:
				g.forsake(p, member)
			default:
				g.look(p, def, member)
			}
		}
		for def := range s.ReplicaGroups() {
			g.watchVacancy(def.ID)
		}
		g.dropEmpty(s, used)
		if g.opts.Cluster.Meta().IsLeader() {
			g.plan(s)
		} else {
			clear(g.away)
		}
	}
}

// giveAwayTime bounds how long others may take to lead the groups of a node that is being drained.
const giveAwayTime = 30 * time.Second

// GiveAway has other members lead the groups that this node leads, as it is being drained. It returns when they do, or cannot.
func (g *Groups) GiveAway(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, giveAwayTime)
	defer cancel()
	for {
		left := 0
		for _, p := range g.own() {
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
		select {
		case <-time.After(succeedEvery):
		case <-ctx.Done():
			return
		}
	}
}

// vacateTime is how long Vacate waits for a caller without a deadline.
const vacateTime = time.Minute

// Patience returns how long a caller can wait and still hear the reason for a refusal: four fifths
// of the time until its deadline, or usual if it has none.
func Patience(ctx context.Context, usual time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline) / 5 * 4
	}
	return usual
}

// Vacate has other nodes take the place of this one in its groups, as it leaves the cluster. It
// returns when this node has no vote any more, or a Refusal if that takes too long.
func (g *Groups) Vacate(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, Patience(ctx, vacateTime))
	defer cancel()
	for {
		s, left := g.opts.Cluster.State(), 0
		for _, p := range g.own() {
			def := s.ReplicaGroup(p.id)
			if def == nil || len(def.Members) < 2 && slices.Contains(def.Members, g.node) { // nobody else has its queues
				continue
			}
			if slices.Contains(def.Members, g.node) {
				rest := slices.DeleteFunc(slices.Clone(def.Members), func(m string) bool { return m == g.node })
				_, err := g.opts.Cluster.Meta().Propose(ctx, meta.ChangeReplicaGroup{ID: def.ID, From: def.Members,
					Members: s.ReplicaMembers(g.node, def.Size, rest...)}) // which leaves out nodes that are being drained
				if err != nil {
					g.opts.Logger.Warn("no other node could take the place of this one in a group yet", "group", def.ID, "error", err)
				}
			}
			if member := g.memberOf(p); member != nil && votes(member.Members(), g.node) {
				left++
			}
		}
		if left == 0 {
			return nil
		}
		select {
		case <-time.After(watchEvery):
		case <-ctx.Done():
			return tryLater("%d groups of quorum queues count on %s until their new members have caught up",
				left, g.opts.Cluster.NodeName(g.node))
		}
	}
}

// ReplaceDrained has a spare node take the place of a drained member of a group, so that this node
// can be drained as well. Without a spare node it does nothing: a drain never costs a copy.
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

// look does what there is to do for a group: the leader changes its members, and others tell it how far they are.
func (g *Groups) look(p *group, def *meta.ReplicaGroup, member *replica.Group) {
	g.mu.Lock()
	if slices.Contains(def.Members, g.node) {
		p.out = false // or not yet a member
	}
	leads, leader, out := p.ledGroup != nil, p.leader, p.out
	g.mu.Unlock()
	if !leads && !slices.Contains(def.Members, g.node) && out {
		g.forsake(p, member) // another node has taken the place of this one
		return
	}
	if !leads {
		if leader != "" {
			s := member.Standing()
			if member.Fault() != nil {
				s.Applied, s.Last = 0, 1 // so that it is not given the lead, and does not count as level
			}
			g.opts.Cluster.Notify(leader, &peerv1.Notice{Level: &peerv1.Level{Group: p.id, Index: s.Applied, Last: s.Last}})
		}
		return
	}
	g.noteLag(p.id, g.node, nil)
	ready := g.newcomersLevel(p, def.Members, member.Members())
	done, err := member.Change(def.Members, func(node string) bool { return ready && g.opts.Cluster.Reachable(node) && g.isLevel(p, node) })
	if err != nil {
		g.opts.Logger.Warn("the members of a group of replicated queues could not be changed, trying again", "group", p.id, "error", err)
	}
	level := g.isLevel(p, def.Preferred) && votes(member.Members(), def.Preferred)
	g.mu.Lock()
	p.applied = member.Applied()
	g.mu.Unlock()
	if done && def.Preferred != g.node && g.settled(def.Preferred) && level { // the group would stand still until it is
		if err := g.transfer(p, def.Preferred); err != nil {
			g.opts.Logger.Warn("a group of replicated queues could not be given back to its node, trying again", "group", p.id, "error", err)
		}
	}
}

// isLevel says whether a member has caught up with where the leader was at the last look.
func (g *Groups) isLevel(p *group, node string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return p.level[node] >= p.applied && p.applied > 0
}

// newcomersLevel says whether all those that are to get a vote have caught up, but for those that cannot be reached.
func (g *Groups) newcomersLevel(p *group, want []string, members []replica.Member) bool {
	return !slices.ContainsFunc(want, func(node string) bool {
		return node != g.node && !votes(members, node) && !g.isLevel(p, node) && g.opts.Cluster.Reachable(node)
	})
}

// forsake ends this node's membership in a group that has removed it, or that is deleted, and frees what it has on disk. Should the node come back it
// gets everything anew.
func (g *Groups) forsake(p *group, member *replica.Group) {
	g.opening.Lock()
	defer g.opening.Unlock()
	def := g.opts.Cluster.State().ReplicaGroup(p.id) // it may have come back since
	g.mu.Lock()
	if p.member != member || g.closed || def != nil && slices.Contains(def.Members, g.node) {
		g.mu.Unlock()
		return
	}
	p.member = nil // and nobody opens it, as p.opened stays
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
	g.opts.Logger.Info("this node has no copy of a group of replicated queues any more", "group", p.id)
	g.Follow(g.opts.Cluster.State())
}

func votes(members []replica.Member, node string) bool {
	return slices.Contains(members, replica.Member{Node: node, Voter: true})
}

// settled says whether a node has been there for a while and is to stay.
func (g *Groups) settled(node string) bool {
	c := g.opts.Cluster
	n := c.State().Node(node)
	if n == nil || n.Draining || n.Ended || !c.Reachable(node) {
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

// plan has groups that have fewer members than they are to have get more, when there are nodes, and others in the place of those that are gone.
func (g *Groups) plan(s *meta.State) {
	for def := range s.ReplicaGroups() {
		left := def.Members
		for _, node := range def.Members {
			if g.goneFor(node) && len(left) == len(def.Members) { // one at a time
				left = slices.DeleteFunc(slices.Clone(left), func(m string) bool { return m == node })
			}
		}
		if len(left) < def.Size {
			g.refill(g.opts.Tasks.Context(), s, def, left)
		}
	}
}

// refill gives a group the members that are left and new ones, if there are any to be reached.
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
	g.opts.Logger.Info("a group of replicated queues gets other members", "group", def.ID, "before", def.Members, "now", members)
}

// goneFor says whether a node cannot be reached for so long that another one is to take its place.
func (g *Groups) goneFor(node string) bool {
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
