package groups

import (
	"os"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/tasks"
)

// openFormer opens the groups in which the metadata replaced this node while it was down. Until
// Raft has removed the member, it counts towards the majority and may hold entries that the others
// lack.
func (g *Groups) openFormer() {
	if _, err := os.Stat(g.opts.Dir); err != nil && !diskread.OfDisk(err) {
		return // this node has never been a member of a group
	}
	for backoff := new(tasks.Backoff); g.opts.Cluster.Meta().ReadIndex(g.opts.Tasks.Staying()) != nil || !g.findFormer(); {
		if !backoff.Wait(g.opts.Tasks.Staying()) {
			return
		}
	}
}

// findFormer opens those groups, and removes the data of deleted groups. The metadata must be up to
// date. It returns false if it must be retried.
func (g *Groups) findFormer() bool {
	g.opening.Lock()
	defer g.opening.Unlock()
	if g.closed {
		return true
	}
	if err := g.openJournal(false); err != nil {
		return false // open reports the error
	}
	s := g.opts.Cluster.State()
	defer g.deleteGarbage(s) // including the groups forgotten below
	for _, id := range g.journal.Groups() {
		def := s.ReplicaGroup(id)
		if def != nil && slices.Contains(def.Members, g.node) {
			continue
		}
		g.mu.Lock()
		p := g.of(id)
		opened := p.opened
		p.opened = opened || def != nil
		g.mu.Unlock()
		switch {
		case opened:
		case def != nil:
			g.opts.Tasks.Spawn(func() { g.open(p, def) })
		default:
			if err := replica.Forget(g.journal, g.disk, id); err != nil {
				g.opts.Logger.Warn("what is left of a group of replicated queues could not be deleted", "group", id, "error", err)
			}
		}
	}
	return true
}

// deleteGarbage deletes stored messages of groups for which this node has neither a log nor a
// membership. They remain after a crash while leaving a group, or if its log could not be opened.
// opening is held.
func (g *Groups) deleteGarbage(s *meta.State) {
	g.deleteStraySegments(s)
	there := g.journal.Groups()
	for stored, r := range g.opts.Stored() {
		id, queue, ok := splitStoreID(stored)
		if !ok || slices.Contains(there, id) || len(r.Blocks) == 0 {
			continue
		}
		if def := s.ReplicaGroup(id); def != nil && slices.Contains(def.Members, g.node) {
			continue // the member fetches a new copy and deletes what it does not need
		}
		g.loggerOf(id).Info("what is left of a quorum queue is deleted, of whose group this node is no member", "group", id, "queue_id", queue)
		nodeStore{g.opts.Store, id}.Submit(&block.Op{Kind: block.OpDelete, Queue: queue, Remove: r.Blocks, Lazy: true})
	}
}
