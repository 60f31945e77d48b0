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

// A node to which the leader of the metadata has no link gets no changes, and one that has none to the leader can make none, although both
// may have links with a third one: Raft keeps a leader that a majority hears. So the leader makes way for a node that has links in both
// directions with more others than it does. Where nobody has them with all, as in a ring with two links cut, some nodes stay without
// changes until a link is back. A leader whose disk is nearly full makes way, too.

// Raft gives a leader that is not heard a few seconds, because it may only be slow. When links or the failure detector say that nobody reaches it, another one
// takes over at once.

// reachPatience is how long another node must have been the better leader. Nodes notice the same loss at different times.
const reachPatience = time.Second

// debounce finds out whether something has been so for a while.
type debounce struct{ since time.Time }

// lasts is told how it is now, and says whether it has been so for d. Then it begins anew, so that what follows from it comes again only
// after another d.
func (v *debounce) lasts(so bool, d time.Duration) bool {
	switch now := time.Now(); {
	case !so:
		v.since = time.Time{}
	case v.since.IsZero():
		v.since = now
	case now.Sub(v.since) >= d:
		v.since = time.Time{}
		return true
	}
	return false
}

// bidirectionalPeers returns the other nodes that have links with this one in both directions and are not silent, sorted.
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
			heard = m.ID // nobody has a link to this node any more, and what they said before is all that it knows
		}
		if slices.Contains(both, m.ID) {
			known[m.ID] = o.reaches
		}
	}
	if heard != "" {
		return heard
	}
	if best := known.better(c.opts.NodeID, members, draining); best != "" || !slices.Contains(n.own, diskAlarm) {
		return best
	}
	return known.relief(c.opts.NodeID, members, func(node string) bool {
		o := n.others[node]
		return o != nil && !slices.Contains(o.alarms, diskAlarm) && !draining(node)
	})
}

// diskAlarm is how SetAlarms names a disk that is nearly full.
const diskAlarm = "disk"

// leaderUnreachable says whether the leader of the metadata is gone, see Lost. It returns the other voters that say so.
func (w *watcher) leaderUnreachable() (others []string, leader string, gone bool) {
	c := w.cluster
	members, err := c.meta.Members()
	if leader = c.meta.Leader(); err != nil || leader == "" {
		return nil, leader, false
	}
	var voters []string
	for _, m := range members {
		if m.Voter {
			voters = append(voters, m.ID)
		}
	}
	others, gone = c.Lost(leader, voters)
	return others, leader, gone
}

// Lost says whether a node that leads a Raft group is gone: a majority of the voters have links with this node, itself among them, and none has
// one with the leader. A link to a silent node does not count. It returns the others of them.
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

// succeed has this node lead the metadata instead of one that is gone, if it is the one that should.
func (w *watcher) succeed(lost string, others []string) {
	c := w.cluster
	ctx, cancel := context.WithTimeout(c.tasks.Staying(), reachPatience)
	defer cancel()
	c.meta.Succeed(ctx, lost, others)
}

// reach is with whom nodes have links in both directions, as they have told.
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

// better returns the voter that reaches most members, if it reaches more than the leader does, and the leader it. One that is being
// drained, and may stop at any moment, is the last choice.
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

// relief returns a voter to take over from a leader whose disk is about to be full, when it could commit nothing any more: one that is fit and
// reaches as many members, "" for none.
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
	c.log.Info("the leadership of the metadata went to a node that reaches more others, or has more room on its disk", "node", c.NodeName(to))
}

// checkStanding gives up if the cluster has removed this node while it was cut off.
func (w *watcher) checkStanding() {
	c := w.cluster
	if len(c.nodes.reached()) == 0 {
		return // nobody could tell
	}
	ctx, cancel := context.WithTimeout(c.tasks.Staying(), standingTimeout)
	defer cancel()
	if err := c.checkStanding(ctx); errors.Is(err, ErrRemoved) && c.opts.Removed != nil {
		c.opts.Removed(err)
	}
}

// explain adds to the error of a change of the metadata, or of a question to their leader, that a majority of the members cannot be reached, if
// that is so: the time was up, but this is why.
func (n *nodes) explain(err error) error {
	if !errors.Is(err, meta.ErrTimeout) {
		return err
	}
	if missing := n.missing(); len(missing) > 0 {
		return fmt.Errorf("no majority of the cluster can be reached, %s cannot: %w", strings.Join(missing, " and "), err)
	}
	return err
}

// missing returns the names of the members that cannot be reached if those that can are no majority.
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

// cutOff returns the voters that a node has no link to, if it has none to a majority.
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

// Leaderless says why the metadata group has no leader, so that nothing can be declared or deleted; "" if it has one.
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
