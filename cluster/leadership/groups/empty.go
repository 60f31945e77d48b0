package groups

import (
	"context"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// emptyTime is how long a group without queues is kept. A group is created before its first queue,
// and applications delete and redeclare queues.
const emptyTime = 10 * time.Second

// lastUse records when each group in the metadata was last needed. Groups.watch owns it.
type lastUse map[uint64]time.Time

// dropEmpty deletes groups that have been empty for emptyTime, and forgets deleted ones. A race
// with a declare is safe: the metadata keeps a group that has gained a queue, and a later declare
// creates a new group.
func (g *Groups) dropEmpty(s *meta.State, used lastUse) {
	ctx, cancel := context.WithTimeout(g.opts.Tasks.Staying(), watchEvery)
	defer cancel()
	for def := range s.GroupsWithRecords() {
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
	if s.QueuesInGroup(def.ID) > 0 || !s.Knows(meta.FeatureDropping) {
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
