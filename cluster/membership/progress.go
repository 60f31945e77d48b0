package membership

import (
	"context"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Nodes report their applied metadata index to each other, so that a change that was acknowledged
// to a client is visible on every node.

// announce broadcasts this node's applied index. A lost notice is harmless: only the latest
// matters, and every new link starts with it.
func (n *nodes) announce(index, term uint64) {
	up := n.reached()
	n.announcing.Lock()
	defer n.announcing.Unlock()
	for _, name := range up {
		n.cluster.links.Notify(name, &peerv1.Notice{Applied: &peerv1.Applied{Index: index, Term: term, Unsettled: n.unsettled(),
			Answer: noAnswer, Excuse: n.cluster.currency.excuse.number.Load()}})
	}
}

// sendStatus sends this node's alarms, reachable peers and applied index to a node. greets asks for
// the same in return.
func (n *nodes) sendStatus(node string, greets bool) {
	n.sendAlarms(node)
	n.sendReach()
	n.sendApplied(node, &peerv1.Applied{Greets: greets})
}

// sendApplied completes a with this node's progress, and sends it to a node.
func (n *nodes) sendApplied(node string, a *peerv1.Applied) {
	if !n.cluster.isOpen() {
		return
	}
	n.announcing.Lock()
	defer n.announcing.Unlock()
	a.Index, a.Unsettled, a.Answer = n.cluster.meta.State().Index(), n.unsettled(), max(a.Answer, noAnswer)
	a.Excuse = n.cluster.currency.excuse.number.Load()
	n.cluster.links.Notify(node, &peerv1.Notice{Applied: a})
}

// unsettled returns the index of the oldest unfinished BeginAttach, or 0. The caller holds
// announcing.
func (n *nodes) unsettled() (first uint64) {
	for index := range n.attaching {
		if first == 0 || index < first {
			first = index
		}
	}
	return first
}

// BeginAttach records that the metadata change at index gave a queue a new leader, to which this
// node must re-attach its consumers and unconfirmed publishes.
func (c *Cluster) BeginAttach(index uint64) {
	n := c.nodes
	n.announcing.Lock()
	n.attaching[index]++
	n.announcing.Unlock()
}

// EndAttach completes a BeginAttach and notifies the other nodes.
func (c *Cluster) EndAttach(index uint64) {
	n := c.nodes
	n.announcing.Lock()
	if n.attaching[index]--; n.attaching[index] == 0 {
		delete(n.attaching, index)
	}
	n.announcing.Unlock()
	n.change(func() bool { return true })
	n.announce(n.cluster.meta.State().Index(), 0)
}

// WaitAttached waits until all reachable nodes have applied the leader change at index and
// re-attached their clients. It returns false if ctx ends first.
func (c *Cluster) WaitAttached(ctx context.Context, index uint64) bool {
	n := c.nodes
	for {
		n.mu.Lock()
		late, moved := false, n.moved // before this node's own state is read, or an EndAttach could be missed
		for _, o := range n.others {
			late = late || o.up && (o.applied < index || o.unsettled != 0 && o.unsettled <= index)
		}
		n.mu.Unlock()
		n.announcing.Lock()
		own := n.unsettled()
		n.announcing.Unlock()
		late = late || own != 0 && own <= index
		if !late {
			return true
		}
		if !tasks.Await(moved, ctx.Done()) {
			return false
		}
	}
}

// Steady reports whether every other member is either reachable or declared down, and no link has
// changed within d.
func (c *Cluster) Steady(d time.Duration) bool {
	n, state := c.nodes, c.State()
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, o := range n.others {
		if time.Since(o.since) < d || !o.up && mayServe(state, name) {
			return false
		}
	}
	return true
}

// Behind reports whether some node that can be reached has applied more of the metadata than this
// one.
func (c *Cluster) Behind() bool {
	n, index := c.nodes, c.meta.State().Index()
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, o := range n.others {
		if o.up && o.applied > index {
			return true
		}
	}
	return false
}

// connected reports whether this node, or one that answers it, has a link to a node. mu is held.
func (n *nodes) connected(node string) bool {
	for name, o := range n.others {
		if o.answers() && (name == node || slices.Contains(o.reaches, node)) {
			return true
		}
	}
	return false
}

// waitApplied waits until every connected node has applied index, but no longer than waitLimit. A
// slower node is about to become unreachable, or cannot write to its disk. It is then skipped until
// it makes progress, so that it does not delay every change. It holds its clients back by then; see
// currency. A change of the topology does not wait for a node that has excused itself.
func (n *nodes) waitApplied(ctx context.Context, index uint64, topology bool) {
	if n.cluster.network == nil {
		return
	}
	limit := n.cluster.waitLimit()
	var timeout <-chan time.Time
	for {
		n.mu.Lock()
		late, state := false, n.cluster.State()
		for name, o := range n.others {
			skipped := o.stuck || topology && excused(o.excuse) && o.answers()
			late = late || o.applied < index && !skipped && n.connected(name) && mayServe(state, name)
		}
		moved := n.moved
		n.mu.Unlock()
		if !late {
			return
		}
		if timeout == nil {
			timeout = time.After(limit)
		}
		select {
		case <-moved:
		case <-timeout:
			n.giveUp(index, limit)
			return
		case <-ctx.Done():
			return
		}
	}
}

const applyTimeout = 2 * time.Second

// waitLimit returns how long a change waits for a node that does not apply it.
func (c *Cluster) waitLimit() time.Duration { return min(applyTimeout, c.opts.CommitTimeout/2) }

// mayServe reports whether a node may have clients. Between runs it has none, and it serves again
// only after it has applied the start of its next run and everything before.
func mayServe(s *meta.State, node string) bool {
	if s == nil {
		return true
	}
	m := s.Node(node)
	return m != nil && m.Incarnation > 0 && !m.Ended
}

// giveUp marks the nodes as stuck that are below index and have made no progress for limit.
func (n *nodes) giveUp(index uint64, limit time.Duration) {
	state := n.cluster.State()
	n.change(func() (some bool) {
		for name, o := range n.others {
			if o.applied < index && !o.stuck && time.Since(o.advance) >= limit && mayServe(state, name) {
				o.stuck, some = true, true
			}
		}
		return some // wakes the other waiters
	})
}
