package membership

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/clock"
)

// watcher monitors the other nodes and the metadata leader.
type watcher struct{ cluster *Cluster }

// watch runs until the node closes. On a follower it replaces a lost leader, and checks whether
// this node was removed while there is none. On the leader it declares unreachable nodes down,
// completes interrupted removals, removes nodes that never finished joining, and hands over to a
// better-connected node.
func (w *watcher) watch() {
	c, n := w.cluster, w.cluster.nodes
	tick := clock.NewTicker(min(max(c.opts.NodeTimeout/10, 50*time.Millisecond), leaderPoll))
	defer tick.Stop()
	var leading time.Time   // when this node became the leader
	var succeeded time.Time // when this node last tried to succeed a leader
	var orphaned, surpassed, abandoned, gone debounce
	lost := false // the lack of a leader has been logged
	var told []string
	for {
		select {
		case <-c.tasks.Leaving():
			return
		case <-tick.C():
		case <-n.reachChanged:
		}
		// inbound links change without notification
		if !slices.Equal(n.bidirectionalPeers(), told) {
			told = n.sendReach()
		}
		// After a lost link, wait for the other nodes' reports. Silence has already lasted long
		// enough.
		leader := c.meta.Leader()
		others, is := c.Lost(leader, c.meta.Voters())
		if (gone.lasts(is, leaderPoll/2) || is && c.Silent(leader)) && time.Since(succeeded) > leaderPoll/2 {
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
		// A leader that waits for its disk cannot step down. Once it has closed its links, it would
		// take all other nodes for lost.
		if !c.meta.IsLeader() || c.Withdrawn() {
			leading = time.Time{}
			c.outages.overdue.Store(nil)
			surpassed.lasts(false, 0)
			abandoned.lasts(false, 0)
			continue
		}
		// Give the node that started a removal time to complete it.
		if left := w.leftovers(); abandoned.lasts(len(left) > 0, c.opts.CommitTimeout) {
			w.removeRaftMembers(left)
		}
		if better := w.better(); surpassed.lasts(better != "", reachPatience) {
			w.transferLeadership(better)
		}
		if leading.IsZero() {
			leading = time.Now()
		}
		w.removeNeverJoined(w.neverJoined(leading))
		for _, run := range c.giveUp(w.down(leading)) {
			if !c.meta.IsLeader() { // the proposal would reach the next leader, once the links are back
				break
			}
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

// down returns the runs of the nodes that have been unreachable for NodeTimeout since leading. A
// leader that reaches no majority judges nobody, because it is the one that is cut off.
func (w *watcher) down(leading time.Time) (runs []meta.Owner) {
	c := w.cluster
	for n := range c.State().Nodes() {
		if !n.Ended && n.Incarnation > 0 && c.nodes.away(n.Name, leading) > c.opts.NodeTimeout {
			runs = append(runs, meta.Owner{Node: n.Name, Incarnation: n.Incarnation})
		}
	}
	if len(runs) > 0 && len(c.nodes.missing()) > 0 {
		return nil
	}
	slices.SortFunc(runs, func(a, b meta.Owner) int { return strings.Compare(a.Node, b.Node) })
	return runs
}

// leftovers returns the Raft members that the metadata no longer lists. Every removal passes
// through this state briefly.
func (w *watcher) leftovers() (list []string) {
	c := w.cluster
	members, err := c.meta.Members()
	if err != nil {
		return nil
	}
	s := c.meta.State() // a node is registered before it becomes a member
	for _, m := range members {
		if m.ID != c.opts.NodeID && s.Node(m.ID) == nil {
			list = append(list, m.ID)
		}
	}
	return list
}

// removeRaftMembers completes interrupted calls of Forget. Only the metadata leader calls it.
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

// joinTimeouts is the number of node timeouts for which an admitted node may be unreachable before
// its first run.
const joinTimeouts = 12

// neverJoined returns the nodes that were admitted, but never started a run and stay unreachable.
// They own nothing and are not voters. Time counts from leading at the earliest.
func (w *watcher) neverJoined(leading time.Time) (list []*meta.Node) {
	c := w.cluster
	members, err := c.meta.Members()
	if err != nil {
		return nil
	}
	for n := range c.State().Nodes() {
		votes := slices.ContainsFunc(members, func(m meta.Member) bool { return m.ID == n.Name && m.Voter })
		if n.Incarnation == 0 && !votes && c.nodes.away(n.Name, leading) > joinTimeouts*c.opts.NodeTimeout {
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
