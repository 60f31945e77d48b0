package groups

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Lost counts the voters that are fenced or removed from the cluster, and reports whether the rest
// can never form a majority.
func Lost(s *meta.State, voters []string, fenced ...string) (lost int, forever bool) {
	for _, v := range voters {
		if s.Node(v) == nil || slices.Contains(fenced, v) {
			lost++
		}
	}
	return lost, lost > 0 && len(voters)-lost <= len(voters)/2
}

// recoverTime bounds how long Recover waits for this node to become leader.
const recoverTime = 30 * time.Second

// Recover makes this node the only voter of a group that has lost its majority for good, and waits
// until it leads. The other members in the metadata are then added back. The caller must have
// checked that no other member has later entries.
func (g *Groups) Recover(ctx context.Context, id uint64) error {
	s := g.opts.Cluster.State()
	def := s.ReplicaGroup(id)
	g.mu.Lock()
	p := g.groups[id]
	var member *replica.Group
	if p != nil && p.ledGroup == nil {
		member = p.member
	}
	g.mu.Unlock()
	if def == nil || member == nil {
		return cannotChange("this node has no copy that stands still")
	}
	voters := votersOf(member)
	// A new member has no log until a leader sends one. Without other nodes, none ever will.
	orphaned := len(voters) == 0 && alone(s, g.node)
	if len(voters) == 0 { // its log is gone
		voters = def.Members
	}
	fenced := slices.DeleteFunc(slices.Clone(voters), func(v string) bool { return s.Node(v) == nil || !member.Fenced(v) })
	if lost, forever := Lost(s, voters, fenced...); !forever && !orphaned {
		return cannotChange("%d of %d members were removed from the cluster or have lost data, so there may be a majority again", lost, len(voters))
	}
	g.mu.Lock()
	if p.member != member {
		g.mu.Unlock()
		return cannotChange("this node has no copy that stands still")
	}
	p.member = nil // p.opened stays set, so Follow does not reopen it
	g.mu.Unlock()
	var sources []string
	for _, m := range member.Members() {
		if def.Streams && m.Node != g.node && s.Node(m.Node) != nil {
			sources = append(sources, m.Node)
		}
	}
	if err := member.Close(); err != nil {
		g.opts.Logger.Warn("a group of replicated queues did not end in order", "group", id, "error", err)
	}
	g.opts.Logger.Warn("this node goes on alone with a group of replicated queues, whose majority is lost", "group", id, "members", voters)
	g.forgetEpochs(id)
	for _, node := range g.opts.Cluster.Reached() {
		g.opts.Cluster.Notify(node, &peerv1.Notice{Leads: &peerv1.Leads{Group: id, Anew: true}})
	}
	p.alone.Store(&sources)
	g.open(p, def)
	if err := g.awaitLeader(ctx, id, g.node, recoverTime); err != nil {
		return fmt.Errorf("this node goes on alone, and does not lead yet: %w", err)
	}
	return nil
}

// forgetEpochs makes this node accept the group's next leader even if its epoch is lower.
func (g *Groups) forgetEpochs(id uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.of(id)
	p.leader, p.epoch, p.reached = "", 0, false
}
