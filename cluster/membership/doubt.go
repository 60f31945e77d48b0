package membership

import (
	"math"
	"time"
)

// A balancer disconnects the clients of a node that hangs or is cut off, and they repeat their set-up
// elsewhere. The cluster cannot tell them from strangers, and keeps their former consumers and queues
// while it awaits the node. Even after its return the node may not know that they have left, because
// the end of their connections was lost too. This file says for how long such things are in doubt.

// doubtAfter returns how long a node may take, after an absence, to find its dead connections. TCP
// backs off for about as long as the absence has lasted.
func (c *Cluster) doubtAfter(absence time.Duration) time.Duration {
	return min(2*absence, c.SilenceTimeout())
}

// reviewIsolation derives from the other nodes' states whether this one is, or was, the one that is
// cut off. mu is held.
func (n *nodes) reviewIsolation() {
	c, now := n.cluster, time.Now()
	majority := (len(n.others)+1)/2 + 1
	silent, doubted := 0, 0
	var until time.Time
	for _, o := range n.others {
		switch w := &o.outage; {
		case w.silent:
			silent++
		case now.Before(w.doubt):
			doubted++
			if until.IsZero() || w.doubt.Before(until) {
				until = w.doubt
			}
		}
	}
	c.outages.isolated.Store(silent >= majority && c.SilenceTimeout() > 0)
	if doubted > 0 && silent+doubted >= majority {
		c.outages.doubt.Store(&until)
	}
}

// InDoubt reports whether a node may still hold consumers and queues for clients that have left it.
// That ends in bounded time. It takes no lock for this node.
func (c *Cluster) InDoubt(node string) bool {
	if node == c.opts.NodeID {
		return ahead(&c.outages.doubt)
	}
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	o := c.nodes.others[node]
	// What a node has held goes with a commit after the wait for it.
	return o != nil && (time.Now().Before(o.outage.doubt) || c.awaited(node, c.opts.CommitTimeout))
}

// AwaitedUntil returns when the wait for a node ends or has ended. It is zero if the node answers.
func (c *Cluster) AwaitedUntil(node string) time.Time {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	if o := c.nodes.others[node]; o != nil {
		return o.outage.until
	}
	return time.Time{}
}

// Isolated reports whether a majority of the nodes is silent, or this process has just been paused.
// Balancers then take its clients away. It takes no lock.
func (c *Cluster) Isolated() bool {
	// After a pause, clients may be seen to leave before notePause is called.
	until := c.currency.until.Load()
	paused := until != 0 && until != math.MaxInt64 && int64(c.currency.now()) >= until
	return paused || ahead(&c.outages.woken) || c.outages.isolated.Load()
}

// ReachesMajority reports whether a change of the metadata has a chance to be committed.
func (c *Cluster) ReachesMajority() bool {
	return !c.outages.isolated.Load() && len(c.nodes.missing()) == 0
}
