package groups

import (
	"maps"
	"slices"

	"github.com/brokerd/brokerd/cluster/leadership/handle"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Linked records that the link to node is up or lost. It does not block.
func (g *Groups) Linked(node string, up bool) {
	g.noteCutOff(node, !up && (g.opts.Cluster.Silent(node) || g.opts.Cluster.Withdrawn()))
	if up {
		g.announce(node)
		g.resume(node)
		return
	}
	g.leaderOrder.Lock()
	defer g.leaderOrder.Unlock()
	g.mu.Lock()
	lost := map[*handle.Queue]handle.Leader{}
	for _, p := range g.groups {
		if p.leader == node && p.reached {
			for _, s := range g.handlesOf(p) {
				lost[s] = g.leaderOf(p, s.ID())
			}
			p.reached = false
		}
		if p.ledGroup != nil {
			p.ledGroup.attached(node) // stop waiting for it
		}
		delete(p.appliedBy, node) // it may return without its data
	}
	g.mu.Unlock()
	for s, h := range lost {
		s.Lose(h)
	}
	g.startFailover(node)
}

func (g *Groups) noteCutOff(node string, is bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if delete(g.cutOff, node); is {
		g.cutOff[node] = true
	}
}

// returning returns the nodes that are heard after a cut or this node's withdrawal, and have no link yet.
// Raft can elect a leader before that, and their clients may hold deliveries.
func (g *Groups) returning() []string {
	g.mu.Lock()
	nodes := slices.Collect(maps.Keys(g.cutOff))
	g.mu.Unlock()
	return slices.DeleteFunc(nodes, func(node string) bool { return !g.opts.Cluster.Network().Heard(node) })
}

// resume re-attaches to the groups that node led when the link to it was lost. If node's own link
// to this one stayed up, it will not announce them again. A newer leader announces itself.
func (g *Groups) resume(node string) {
	g.mu.Lock()
	led := map[uint64]uint64{}
	for _, p := range g.groups {
		if p.leader == node && !p.reached {
			led[p.id] = p.epoch
		}
	}
	g.mu.Unlock()
	for id, epoch := range led {
		g.noteLeader(node, id, epoch)
	}
}

// Noticed handles a notice about a group from node. It does not block.
func (g *Groups) Noticed(node string, n *peerv1.Notice) {
	switch l := n.GetLeads(); {
	case l == nil:
	case l.GetAnew():
		g.forgetEpochs(l.GetGroup())
	case l.GetOut():
		g.excluded(node, l)
	default:
		g.noteLeader(node, l.GetGroup(), l.GetReign())
	}
	if l := n.GetLevel(); l != nil {
		g.noteProgress(node, l)
		g.noteLag(l.GetGroup(), node, l)
	}
	if l := n.GetLeaderless(); l != nil {
		g.noteLeaderless(node, l)
	}
	if v := n.GetVoting(); v != nil {
		g.noteVoters(v)
	}
	if a := n.GetAttached(); a != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		if p := g.groups[a.GetGroup()]; p != nil && p.ledGroup != nil && p.ledGroup.leaderLog.ID() == a.GetReign() {
			p.ledGroup.attached(node)
		}
	}
}

// excluded records the leader's report that this node was removed, which its own log may not show.
func (g *Groups) excluded(leader string, l *peerv1.Leads) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.groups[l.GetGroup()]; p != nil && p.leader == leader && p.epoch == l.GetReign() {
		p.out = true
	}
}

// noteProgress records a member's applied index, or tells the member that it was removed.
func (g *Groups) noteProgress(node string, l *peerv1.Level) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.groups[l.GetGroup()]
	if p == nil || p.ledGroup == nil || p.member == nil {
		return
	}
	if p.member.Removed(node) {
		g.opts.Cluster.Notify(node, &peerv1.Notice{Leads: &peerv1.Leads{Group: p.id, Reign: p.ledGroup.leaderLog.ID(), Out: true}})
		return
	}
	if p.appliedBy == nil {
		p.appliedBy = map[string]uint64{}
	}
	p.appliedBy[node] = l.GetIndex()
}

// noteLeader records a group's leader and attaches this node's handles to it.
func (g *Groups) noteLeader(node string, id, epoch uint64) {
	g.leaderOrder.Lock()
	defer g.leaderOrder.Unlock()
	g.mu.Lock()
	p := g.of(id)
	switch {
	case epoch < p.epoch && !g.removed(p.leader) || g.closed, epoch == p.epoch && p.leader != node && p.leader != "":
		g.mu.Unlock()
		return
	case epoch == p.epoch && p.leader == node && p.reached: // a repeated announcement
		done := p.attaching == 0
		g.mu.Unlock()
		if done {
			g.tellAttached(node, id, epoch)
		}
		return
	}
	// Disconnect a silent former leader, because handles may be waiting for its answers.
	if former := p.leader; former != node && g.opts.Cluster.Silent(former) {
		g.opts.Tasks.Spawn(func() { g.opts.Cluster.DropSilent(former) })
	}
	p.leader, p.epoch, p.reached = node, epoch, node == g.node || g.opts.Links.Up(node)
	if !p.reached { // see resume
		g.mu.Unlock()
		return
	}
	list := g.handlesOf(p)
	handles := make([]handle.Leader, len(list))
	for i, s := range list {
		handles[i] = g.leaderOf(p, s.ID())
	}
	p.round++
	p.attaching = len(list) + 1
	round := p.round
	g.mu.Unlock()
	attached := func() {
		g.mu.Lock()
		if p.round == round {
			p.attaching--
		}
		done := p.round == round && p.attaching == 0
		g.mu.Unlock()
		if done {
			g.tellAttached(node, id, epoch)
		}
	}
	for i, s := range list {
		if handles[i] == nil { // it has already stepped down
			attached()
			continue
		}
		s.Lead(handles[i], attached)
	}
	attached()
}

// removed reports whether node has left the cluster. Its epoch then no longer counts: a group that
// has lost its majority for good may be recovered with a lower one.
func (g *Groups) removed(node string) bool {
	s := g.opts.Cluster.State() // a starting node gets notices before it has one
	return node != "" && s != nil && s.Node(node) == nil
}

func (g *Groups) tellAttached(node string, id, epoch uint64) {
	if node == g.node {
		g.Noticed(node, &peerv1.Notice{Attached: &peerv1.Attached{Group: id, Reign: epoch}})
		return
	}
	g.opts.Cluster.Notify(node, &peerv1.Notice{Attached: &peerv1.Attached{Group: id, Reign: epoch}})
}
