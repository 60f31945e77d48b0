package membership

import (
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Rollback describes a data directory that is an older copy: another node knows of writes that it
// does not have.
type Rollback struct {
	// Witness is the id of that node.
	Witness string
	// Copied is the time of the last write that the copy is known to have; zero if unknown.
	Copied time.Time
	// Late means that the node had taken part in its cluster again before it learned of the
	// rollback. It may have helped to elect leaders that lack what it had acknowledged.
	Late bool
}

// RolledBack returns the rollback that this process has learned of, or nil.
func (c *Cluster) RolledBack() *Rollback {
	if c.history == nil {
		return nil
	}
	return c.history.rollback.Load()
}

// ReplicasStale reports whether the replicas of this node may lack what they have acknowledged,
// because the data directory is an older copy. It stays true across restarts until ReplicasFenced.
func (c *Cluster) ReplicasStale() bool {
	if c.history == nil {
		return c.missed > 0
	}
	_, unfenced := c.history.stamps.read()
	return unfenced || c.missed > 0
}

// ReplicasFenced records that the caller has durably acted on ReplicasStale.
func (c *Cluster) ReplicasFenced() {
	if c.history != nil && c.ReplicasStale() {
		c.history.stamps.edit(func(r *stampRecord) { r.Unfenced = false })
	}
}

// judgeRollback acts on a node that remembers more of this one than this one does: a later stamp
// than since, or a later run. It returns false if the node must be asked again.
func (h *history) judgeRollback(w *witness, since uint64, answer *peerv1.CompareResponse) bool {
	c := h.cluster
	h.stamps.pass(answer.GetStamp())
	h.judging.Lock()
	defer h.judging.Unlock()
	late := h.settled.Load()
	laterStamp := since > 0 && answer.GetStamp() > since // 0: the own stamp was lost with its file
	laterRun := !late && c.opts.LastRun > 0 && answer.GetRun() > c.opts.LastRun
	if !laterStamp && !laterRun || h.rollback.Load() != nil && !w.heard.Load() { // or a second witness
		return true
	}
	r := &Rollback{Witness: w.node, Late: late}
	if found := h.stamps.found; found.Own != 0 && !w.heard.Load() {
		r.Copied = time.Unix(found.Written, 0)
	}
	if late {
		// A fence would prevent nothing now. And if there is a fork, it would make the larger side
		// wait for the entries of the smaller one.
		c.log.Error("the data directory is an older copy, and this node has taken part in its cluster with it", "known_to", c.NodeName(w.node))
	} else {
		if err := c.meta.Distrust(); err != nil {
			c.log.Error("this node runs on an older copy of its data, and cannot record that", "error", err)
			return false
		}
		h.stamps.edit(func(r *stampRecord) { r.Unfenced = true })
		c.log.Warn("this node runs on an older copy of its data, and neither votes nor leads until it has caught up", "known_to", w.node)
	}
	h.rollback.Store(r)
	return true
}

// awaitAsked waits for the first round of calls. It is bounded, because Raft may call it for a
// metadata group that then fails to open.
func (h *history) awaitAsked() bool {
	timeout := time.NewTimer(2 * compareTimeout)
	defer timeout.Stop()
	return tasks.Await(h.asked, timeout.C)
}

// MayVote implements meta.Witnesses. All nodes that answer have had their say before the first
// vote, and one that returns later has before a vote with it.
func (h *history) MayVote(node string) bool {
	c := h.cluster
	if h.settled.Load() || c.opts.LastRun == 0 && h.stamps.found.Own == 0 { // or it has no past
		return true
	}
	if !h.awaitAsked() {
		return false
	}
	if node == c.opts.NodeID {
		return true
	}
	w := h.witness(node)
	return w.heard.Load() || h.ask(w)
}

// settle reports whether a node that has caught up with a leader may begin its run and open its
// replicas. From then on a rollback is Late.
func (h *history) settle() bool {
	if h == nil {
		return true
	}
	// Following the leader has needed no vote.
	if leader := h.cluster.meta.Leader(); leader == "" || !h.MayVote(leader) {
		return false
	}
	h.judging.Lock()
	defer h.judging.Unlock()
	if h.forked.Load() != nil {
		return false
	}
	// This also records Unfenced, before the next run destroys the evidence of a later one.
	if err := h.stamps.save(true); err != nil {
		h.cluster.log.Warn("the stamp of the data directory cannot be written", "error", err)
	}
	h.settled.Store(true)
	return true
}
