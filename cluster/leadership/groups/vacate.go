package groups

import (
	"context"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/tasks"
)

// vacateTime is how long Vacate waits for a caller without a deadline.
const vacateTime = time.Minute

// Vacate replaces this node in its groups before it leaves the cluster. It waits until their leaders
// have removed it, which they do once the other members have the data. It returns a Refusal if that
// takes too long.
func (g *Groups) Vacate(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, Patience(ctx, vacateTime))
	defer cancel()
	for {
		s := g.opts.Cluster.State()
		var left []uint64
		for def := range s.GroupsWithRecords() {
			if !g.vacate(ctx, s, def) {
				left = append(left, def.ID)
			}
		}
		if len(left) == 0 {
			return nil
		}
		if tasks.Sleep(ctx, watchEvery) {
			continue
		}
		name := g.opts.Cluster.NodeName(g.node)
		if queues := slices.DeleteFunc(left, meta.IsRecordGroup); len(queues) > 0 {
			return tryLater("%d groups of quorum queues count on %s until their new members have caught up", len(queues), name)
		}
		return tryLater("%s count on %s until other nodes have copied them", s.DescribeRecords(), name)
	}
}

// vacate takes one step out of a group, and reports whether there is nothing more to wait for.
func (g *Groups) vacate(ctx context.Context, s *meta.State, def *meta.ReplicaGroup) bool {
	if !slices.Contains(def.Members, g.node) {
		return g.released(def.ID)
	}
	if len(def.Members) == 1 && !meta.IsRecordGroup(def.ID) {
		return true // the removal of the node refuses to delete these queues
	}
	// Draining nodes are skipped. An only member stays for now, and gets company.
	rest := slices.DeleteFunc(slices.Clone(def.Members), func(m string) bool { return m == g.node })
	change := meta.ChangeReplicaGroup{ID: def.ID, From: def.Members, Members: s.ReplicaMembers(g.node, def.Size, rest...)}
	if _, err := g.opts.Cluster.Meta().Propose(ctx, change); err != nil {
		g.opts.Logger.Warn("no other node could take the place of this one in a group yet", "group", def.ID, "error", err)
	}
	return false
}

// released reports whether this node is out of a group's Raft configuration. A member that is not
// open yet may still be in it, and one without a vote may be the only source for a stream.
func (g *Groups) released(id uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.groups[id]
	if p == nil || !p.opened {
		return true
	}
	return p.member != nil && !slices.ContainsFunc(p.member.Members(), func(m replica.Member) bool { return m.Node == g.node })
}
