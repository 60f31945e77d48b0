package groups

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
)

// reliefPause follows each attempt of a slow node to hand a group over, because an attempt stalls the
// group's queues.
const reliefPause = 3 * time.Second

// relieve hands a group that this slow node leads to a member that is well, if there is one. It does
// not wait, because each transfer takes several writes and round trips.
func (g *Groups) relieve(p *group, def *meta.ReplicaGroup, member *replica.Group) {
	c := g.opts.Cluster
	voters, alarms := votersOf(member), c.Alarms()
	well := slices.DeleteFunc(slices.Clone(def.Members), func(node string) bool {
		return node == g.node || !slices.Contains(voters, node) || c.Slow(node) || c.Draining(node) || !c.Reachable(node) || c.Silent(node) ||
			slices.Contains(alarms[node], "disk") || !g.caughtUp(p, node)
	})
	if len(well) == 0 || p.relieving.Swap(true) {
		return
	}
	to := def.Preferred
	if !slices.Contains(well, to) {
		to = well[p.id%uint64(len(well))]
	}
	g.opts.Tasks.Spawn(func() {
		if err := g.transfer(p, to); err != nil {
			g.loggerOf(p.id).Warn("this slow node could not hand over a group of replicated queues, trying again", "group", p.id, "error", err)
		}
		time.AfterFunc(reliefPause, func() { p.relieving.Store(false) })
	})
}
