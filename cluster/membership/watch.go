package membership

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/clock"
)

// watcher looks after the other nodes on behalf of this one, and of the cluster while this node leads the metadata.
type watcher struct{ cluster *Cluster }

// watch looks whether this node still belongs to the cluster while it knows of no leader, and succeeds one that is gone. While it leads the
// metadata itself, it ends the runs of nodes that cannot be reached for longer than the node timeout, so that what they own goes, finishes
// removals, forgets nodes that never came, and makes way for a node that reaches more others. It returns when the node closes.
func (w *watcher) watch() {
	c, n := w.cluster, w.cluster.nodes
	tick := clock.NewTicker(min(max(c.opts.NodeTimeout/10, 50*time.Millisecond), leadsStill))
	defer tick.Stop()
	var leading time.Time   // since when
	var succeeded time.Time // when this node last tried to succeed a leader
	var orphaned, surpassed, abandoned, gone debounce
	lost := false // it was said that there is no leader
	var told []string
	for {
		select {
		case <-c.tasks.Leaving():
			return
		case <-tick.C():
		case <-n.reachChanged:
		}
		if !slices.Equal(n.bidirectionalPeers(), told) { // links to this node come and go without a word
			told = n.sendReach()
		}
		// A lost link waits until all nodes have told of theirs. Silence has lasted long enough for that.
		others, leader, is := w.leaderUnreachable()
		if (gone.lasts(is, leadsStill/2) || is && c.Silent(leader)) && time.Since(succeeded) > leadsStill/2 {
			w.succeed(leader, others)
			succeeded = time.Now()
		}
		none := c.meta.Leader() == ""
		if orphaned.lasts(none, leaderAttempt) {
			if !lost {
				lost = true
				c.log.Warn("names cannot be declared or deleted, queues of this node go on", "reason", c.Leaderless())
			}
			w.checkStanding()
		}
		if lost && !none {
			lost = false
			c.log.Info("names can be declared and deleted again")
		}
		if !c.meta.IsLeader() {
			leading = time.Time{}
			surpassed.lasts(false, 0)
			abandoned.lasts(false, 0)
			continue
		}
		if left := w.leftovers(); abandoned.lasts(len(left) > 0, c.opts.CommitTimeout) { // whoever removes them does it himself, if he can
			w.removeRaftMembers(left)
		}
		if better := w.better(); surpassed.lasts(better != "", reachPatience) {
			w.transferLeadership(better)
		}
		if leading.IsZero() {
			leading = time.Now()
		}
		w.removeNeverJoined(w.neverJoined(leading))
		for _, run := range w.down(leading) {
			c.log.Warn("node counts as down: its exclusive and transient queues are deleted", "node", c.NodeName(run.Node),
				"run", run.Incarnation)
			ctx, cancel := context.WithTimeout(c.tasks.Context(), c.opts.CommitTimeout)
			c.keepExchanges(ctx, run.Node)
			if _, err := c.meta.Propose(ctx, meta.EndOwner{Owner: run}); err != nil {
				c.log.Warn("node could not be declared down, trying again", "node", c.NodeName(run.Node), "error", err)
			}
			cancel()
		}
	}
}

// down returns the runs that are to be ended; leading is since when this node has the right to do so.
func (w *watcher) down(leading time.Time) (runs []meta.Owner) {
	c := w.cluster
	for n := range c.State().Nodes() {
		if !n.Ended && n.Incarnation > 0 && c.nodes.away(n.Name, leading) > c.opts.NodeTimeout {
			runs = append(runs, meta.Owner{Node: n.Name, Incarnation: n.Incarnation})
		}
	}
	slices.SortFunc(runs, func(a, b meta.Owner) int { return strings.Compare(a.Node, b.Node) })
	return runs
}

// leftovers returns the members of the metadata group that were removed from the cluster. They are that for a moment in every removal.
func (w *watcher) leftovers() (list []string) {
	c := w.cluster
	members, err := c.meta.Members()
	if err != nil {
		return nil
	}
	s := c.meta.State() // nodes are in it before they are members
	for _, m := range members {
		if m.ID != c.opts.NodeID && s.Node(m.ID) == nil {
			list = append(list, m.ID)
		}
	}
	return list
}

// removeRaftMembers does the second half of Forget for nodes of which somebody who was cut off did only the first. The leader of the metadata calls it.
func (w *watcher) removeRaftMembers(list []string) {
	c := w.cluster
	for _, id := range list {
		ctx, cancel := context.WithTimeout(c.tasks.Staying(), c.opts.CommitTimeout)
		if err := c.meta.Leave(ctx, id); err != nil {
			c.log.Warn("a node that was removed is still a member of the metadata group, trying again", "id", id, "error", err)
		}
		cancel()
	}
}

// comeTimeouts is how many node timeouts a node that was let into the cluster may stay away before it has ever served.
const comeTimeouts = 12

// neverJoined returns the nodes that were let into the cluster and never came: whoever started them has given up, or nobody can reach them.
// They own nothing, and nobody counts on their votes. leading is since when this node has the right to judge.
func (w *watcher) neverJoined(leading time.Time) (list []*meta.Node) {
	c := w.cluster
	members, err := c.meta.Members()
	if err != nil {
		return nil
	}
	for n := range c.State().Nodes() {
		votes := slices.ContainsFunc(members, func(m meta.Member) bool { return m.ID == n.Name && m.Voter })
		if n.Incarnation == 0 && !votes && c.nodes.away(n.Name, leading) > comeTimeouts*c.opts.NodeTimeout {
			list = append(list, n)
		}
	}
	return list
}

// removeNeverJoined removes what neverJoined returns, so that their names are free.
func (w *watcher) removeNeverJoined(list []*meta.Node) {
	c := w.cluster
	for _, n := range list {
		c.log.Warn("a node was let into the cluster, but never came, and is forgotten", "node", n.DisplayName, "address", n.Address)
		ctx, cancel := context.WithTimeout(c.tasks.Staying(), c.opts.CommitTimeout)
		if err := c.Forget(ctx, n, false); err != nil {
			c.log.Warn("a node that never came could not be removed, trying again", "node", n.DisplayName, "error", err)
		}
		cancel()
	}
}
