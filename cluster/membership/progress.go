package membership

import (
	"context"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Nodes tell each other how far they have applied the metadata, so that a client who is told of a change may rely on it at any node.

// announce tells the other nodes how far this one is. The latest word is all that counts, so one that is lost in between does no
// harm: the next link begins with it.
func (n *nodes) announce(index, term uint64) {
	up := n.reached()
	n.announcing.Lock()
	defer n.announcing.Unlock()
	for _, name := range up {
		n.cluster.links.Notify(name, &peerv1.Notice{Applied: &peerv1.Applied{Index: index, Term: term, Unsettled: n.unsettled()}})
	}
}

// tell tells one node what this one is short of, whom it reaches, and how far it is.
func (n *nodes) tell(node string, greets bool) {
	n.sendAlarms(node)
	n.sendReach()
	select {
	case <-n.cluster.opened:
	default:
		return
	}
	n.announcing.Lock()
	defer n.announcing.Unlock()
	n.cluster.links.Notify(node, &peerv1.Notice{Applied: &peerv1.Applied{Index: n.cluster.meta.State().Index(), Unsettled: n.unsettled(),
		Greets: greets}})
}

// unsettled returns the index of the first change of a queue's leader that has not everything yet, 0 for none. announcing is held.
func (n *nodes) unsettled() (first uint64) {
	for index := range n.attaching {
		if first == 0 || index < first {
			first = index
		}
	}
	return first
}

// BeginAttach notes that a queue has another leader, by the change of the metadata at index, which is to get what clients of this node have of it.
func (c *Cluster) BeginAttach(index uint64) {
	n := c.nodes
	n.announcing.Lock()
	n.attaching[index]++
	n.announcing.Unlock()
}

// EndAttach notes that it has that, and tells the others.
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

// WaitAttached waits until all nodes that can be reached know of the change of a queue's leader at index, and that has from them what their clients
// have of the queue. It returns false if ctx ends first.
func (c *Cluster) WaitAttached(ctx context.Context, index uint64) bool {
	n := c.nodes
	for {
		n.announcing.Lock()
		own := n.unsettled()
		n.announcing.Unlock()
		n.mu.Lock()
		late := own != 0 && own <= index
		for _, o := range n.others {
			late = late || o.up && (o.applied < index || o.unsettled != 0 && o.unsettled <= index)
		}
		moved := n.moved
		n.mu.Unlock()
		if !late {
			return true
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return false
		}
	}
}

// Steady reports whether all other members have been reachable for so long, or down.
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

// Behind reports whether some node that can be reached has applied more of the metadata than this one.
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

// waitApplied waits until every node that can be reached has applied what this one has up to index, at most for applyTimeout and half of the time
// that a change may take: a node that is late for longer is about to count as unreachable, or cannot write to its disk. One that stands
// still is not waited for again until it moves, so that it does not hold up each change.
func (n *nodes) waitApplied(ctx context.Context, index uint64) {
	if n.cluster.network == nil {
		return
	}
	limit := min(applyTimeout, n.cluster.opts.CommitTimeout/2)
	var timeout <-chan time.Time
	for {
		n.mu.Lock()
		late, state := false, n.cluster.State()
		for name, o := range n.others {
			late = late || o.answers() && o.applied < index && !o.stuck && mayServe(state, name)
		}
		moved := n.moved
		n.mu.Unlock()
		if !late {
			return
		}
		if timeout == nil {
			t := time.NewTimer(limit)
			defer t.Stop()
			timeout = t.C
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

// mayServe says whether a node may have clients: not from the end of a run until the next one has begun. It does not begin to serve before it
// has applied that, and everything before it.
func mayServe(s *meta.State, node string) bool {
	if s == nil {
		return true
	}
	m := s.Node(node)
	return m != nil && m.Incarnation > 0 && !m.Ended
}

// giveUp marks those as stuck that waitApplied has waited for in vain, for as long as limit.
func (n *nodes) giveUp(index uint64, limit time.Duration) {
	state := n.cluster.State()
	n.change(func() (some bool) {
		for name, o := range n.others {
			if o.up && o.applied < index && !o.stuck && time.Since(o.advance) >= limit && mayServe(state, name) {
				o.stuck, some = true, true
			}
		}
		return some // others wait for them, too
	})
}
