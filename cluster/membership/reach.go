package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Raft keeps a leader that a majority follows, even if some node has no link with it and so can
// neither make nor receive changes. The metadata leader therefore hands over to a node that has
// bidirectional links with more members. If no node reaches all, as in a ring with two links cut,
// some nodes stay behind until a link returns. A leader whose disk is nearly full hands over too.

// Raft waits a few seconds for an unresponsive leader, which may only be slow. When the links or
// the failure detector show that it is gone, another node takes over at once.

// reachPatience is how long another node must have been the better leader. Nodes notice the same
// loss at different times.
const reachPatience = time.Second

// debounce detects that a condition has held for some time.
type debounce struct{ since time.Time }

// lasts takes the current value of the condition, and reports whether it has held for d. It then
// resets, so it returns true at most once per d.
func (v *debounce) lasts(holds bool, d time.Duration) bool {
	switch now := time.Now(); {
	case !holds:
		v.since = time.Time{}
	case v.since.IsZero():
		v.since = now
	case now.Sub(v.since) >= d:
		v.since = time.Time{}
		return true
	}
	return false
}

// bidirectionalPeers returns the other nodes that have links with this one in both directions and
// are not silent, sorted.
func (n *nodes) bidirectionalPeers() []string {
	both := slices.DeleteFunc(n.reached(), func(name string) bool { return !n.cluster.links.Serves(name) || n.cluster.Silent(name) })
	slices.Sort(both)
	return both
}

// sendReach tells the other nodes which of them are its bidirectional peers, and returns those.
func (n *nodes) sendReach() []string {
	n.telling.Lock()
	defer n.telling.Unlock()
	both := n.bidirectionalPeers()
	for _, name := range n.reached() {
		n.cluster.links.Notify(name, &peerv1.Notice{Reach: &peerv1.Reach{Nodes: both}})
	}
	return both
}

// better returns the voter that should lead the metadata in place of this node, "" for none.
func (w *watcher) better() string {
	c, n := w.cluster, w.cluster.nodes
	members, err := c.meta.Members()
	if err != nil {
		return ""
	}
	draining := c.Draining
	both := n.bidirectionalPeers()
	known, heard := reach{c.opts.NodeID: both}, ""
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range members {
		o := n.others[m.ID]
		if o == nil || !o.up {
			continue
		}
		if len(both) == 0 && m.Voter && len(o.reaches) > 0 && (heard == "" || draining(heard)) {
			heard = m.ID // no inbound link is left, so rely on the last reports
		}
		if slices.Contains(both, m.ID) {
			known[m.ID] = o.reaches
		}
	}
	if heard != "" {
		return heard
	}
	full := slices.Contains(n.own, diskAlarm)
	if best := known.better(c.opts.NodeID, members, draining); best != "" || !full && !c.Slow(c.opts.NodeID) {
		return best
	}
	return known.relief(c.opts.NodeID, members, func(node string) bool {
		o := n.others[node]
		return o != nil && !slices.Contains(o.alarms, diskAlarm) && !draining(node) && (full || !c.Slow(node))
	})
}

// diskAlarm is how SetAlarms names a disk that is nearly full.
const diskAlarm = "disk"

// Lost reports whether the leader of a Raft group is gone: this node and the voters linked to it
// form a majority, and none of them has a link to the leader. Links to silent nodes do not count.
// others lists those voters, without this node.
func (c *Cluster) Lost(leader string, voters []string) (others []string, gone bool) {
	n := c.nodes
	if leader == c.opts.NodeID || !slices.Contains(voters, c.opts.NodeID) {
		return nil, false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if o := n.others[leader]; o == nil || o.answers() {
		return nil, false
	}
	for _, id := range voters {
		if o := n.others[id]; id != c.opts.NodeID && o != nil && o.answers() && slices.Contains(o.reaches, c.opts.NodeID) {
			if slices.Contains(o.reaches, leader) {
				return nil, false
			}
			others = append(others, id)
		}
	}
	return others, 2*(len(others)+1) > len(voters)
}

// succeed starts an election to replace a lost metadata leader, if this node is the best candidate.
func (w *watcher) succeed(lost string, others []string) {
	c := w.cluster
	ctx, cancel := context.WithTimeout(c.tasks.Staying(), reachPatience)
	defer cancel()
	c.meta.Succeed(ctx, lost, others)
}

// reach maps each node to the bidirectional peers that it reported.
type reach map[string][]string

// links counts the members with which a node has links.
func (r reach) links(node string, members []meta.Member) (n int) {
	for _, m := range members {
		if slices.Contains(r[node], m.ID) {
			n++
		}
	}
	return n
}

// better returns the best-connected voter that the leader reaches, if it has more links than the
// leader. Draining nodes, which may stop at any moment, are the last choice.
func (r reach) better(leader string, members []meta.Member, draining func(node string) bool) (best string) {
	least := r.links(leader, members)
	most := least
	for _, m := range members {
		n := r.links(m.ID, members)
		if !m.Voter || n <= least || !slices.Contains(r[leader], m.ID) {
			continue
		}
		if last := best != "" && draining(best); best == "" || last && !draining(m.ID) || last == draining(m.ID) && n > most {
			best, most = m.ID, n
		}
	}
	return best
}

// relief returns a voter to replace a leader that is slow or short of disk, or "". The voter must be
// fit and have at least as many links.
func (r reach) relief(leader string, members []meta.Member, fit func(node string) bool) string {
	for _, m := range members {
		if m.Voter && slices.Contains(r[leader], m.ID) && fit(m.ID) && r.links(m.ID, members) >= r.links(leader, members) {
			return m.ID
		}
	}
	return ""
}

// transferLeadership hands the leadership of the metadata to a node.
func (w *watcher) transferLeadership(to string) {
	c := w.cluster
	ctx, cancel := context.WithTimeout(c.tasks.Staying(), c.opts.CommitTimeout)
	defer cancel()
	if err := c.meta.TransferLeadership(ctx, to); err != nil && c.meta.IsLeader() {
		c.log.Warn("a node that is in a better position could not take over the metadata, trying again", "node", c.NodeName(to), "error", err)
		return
	}
	c.log.Info("the leadership of the metadata went to a node that reaches more others, is quicker, or has more room on its disk", "node", c.NodeName(to))
}

// checkStanding calls Options.Removed if the cluster removed this node during a partition.
func (w *watcher) checkStanding() {
	c := w.cluster
	if len(c.nodes.reached()) == 0 {
		return // no node to ask
	}
	ctx, cancel := context.WithTimeout(c.tasks.Staying(), standingTimeout)
	defer cancel()
	if err := c.checkStanding(ctx); errors.Is(err, ErrRemoved) && c.opts.Removed != nil {
		c.opts.Removed(err)
	}
}

// explain adds the names of the unreachable voters to a timeout error if no majority is reachable.
func (n *nodes) explain(err error) error {
	if !errors.Is(err, meta.ErrTimeout) {
		return err
	}
	if missing := n.missing(); len(missing) > 0 {
		return fmt.Errorf("no majority of the cluster can be reached, %s cannot: %w", strings.Join(missing, " and "), err)
	}
	return err
}

// missing returns the names of the unreachable voters if the rest are not a majority.
func (n *nodes) missing() []string {
	c := n.cluster
	members, err := c.meta.Members()
	if err != nil {
		return nil
	}
	missing := cutOff(members, c.opts.NodeID, n.reached())
	for i, id := range missing {
		missing[i] = c.NodeName(id)
	}
	slices.Sort(missing)
	return missing
}

// cutOff returns the voters to which node has no link, or nil if it reaches a majority.
func cutOff(members []meta.Member, node string, links []string) (missing []string) {
	voters := 0
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		if m.ID != node && !slices.Contains(links, m.ID) {
			missing = append(missing, m.ID)
		}
	}
	if voters-len(missing) > voters/2 {
		return nil
	}
	return missing
}

// Leaderless returns why the metadata group has no leader, or "" if it has one.
func (c *Cluster) Leaderless() string {
	if c.meta.Leader() != "" {
		return ""
	}
	return leaderless(c.nodes.missing())
}

func leaderless(missing []string) string {
	if len(missing) > 0 {
		return "no majority of the cluster can be reached, " + strings.Join(missing, " and ") + " cannot"
	}
	return "a majority of the cluster can be reached, but there is an election, or its disks are full or failing"
}
