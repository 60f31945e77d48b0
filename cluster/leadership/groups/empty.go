package groups

import (
	"context"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// emptyTime is how long a group stays without queues. A group is made before its first queue, and
// applications delete queues and declare them again.
const emptyTime = 10 * time.Second

// lastUse has, for each group that the metadata had at the last look, when it was last needed.
// The goroutine of Groups.watch owns it.
type lastUse map[uint64]time.Time

// dropEmpty deletes groups that have had no queues for emptyTime, and forgets deleted ones. The
// metadata keeps a group that has got a queue meanwhile, and a declare that comes second makes
// another group.
func (g *Groups) dropEmpty(s *meta.State, used lastUse) {
	ctx, cancel := context.WithTimeout(g.opts.Tasks.Staying(), watchEvery)
	defer cancel()
	for def := range s.ReplicaGroups() {
		if last, known := used[def.ID]; !known || !g.mayDrop(s, def) {
			used[def.ID] = time.Now()
		} else if time.Since(last) >= emptyTime {
			if _, err := g.opts.Cluster.Meta().Propose(ctx, meta.DropReplicaGroup{ID: def.ID}); err != nil {
				g.opts.Logger.Debug("a group without queues could not be deleted yet", "group", def.ID, "error", err)
			}
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for id := range used {
		if p := g.groups[id]; s.ReplicaGroup(id) == nil && (p == nil || !p.opened) {
			delete(g.groups, id)
			delete(used, id)
		}
	}
}

// mayDrop reports whether a group is unused, and this node is the one to delete it. That is its
// leader, which alone knows whether a queue is being copied into it. For a group without a leader
// it is the leader of the metadata.
func (g *Groups) mayDrop(s *meta.State, def *meta.ReplicaGroup) bool {
	if s.QueuesInGroup(def.ID) > 0 || !s.KnowsDropping() {
		return false
	}
	t := g.ledGroupOf(def.ID)
	if t == nil {
		return g.opts.Cluster.Meta().IsLeader() && g.Quorum(def).Stalled()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.arriving) == 0
}
