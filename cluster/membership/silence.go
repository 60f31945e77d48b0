package membership

import (
	"time"

	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/internal/tasks"
)

// linkTimeout is how long a link to a silent node lasts (see package peer).
const linkTimeout = 5 * time.Second

// FailureTimeout returns how long a node's heartbeats must be missing for it to be silent.
func (c *Cluster) FailureTimeout() time.Duration {
	if c.network == nil {
		return network.DefaultFailureTimeout
	}
	return c.network.FailureTimeout()
}

// ElectionTimeout returns Raft's own timeout for all groups. It is longer than the failure timeout:
// Raft's timers only cover what the failure detector cannot see.
func (c *Cluster) ElectionTimeout() time.Duration { return c.FailureTimeout() * 4 / 3 }

// Silent reports whether the failure detector says that a node hangs or is cut off. The link to it
// may still be up.
func (c *Cluster) Silent(node string) bool { return c.network != nil && c.network.Silent(node) }

// OnSilent sets the function that is called when a node falls silent. It must be set before Watch,
// and must not block.
func (c *Cluster) OnSilent(fn func(node string)) { c.onSilent = fn }

// DropSilent closes the link to a node if that is silent, so that no call waits for it any longer.
func (c *Cluster) DropSilent(node string) {
	if c.Silent(node) {
		c.network.CloseStreams(node)
	}
}

// Grace returns how long the link to a silent node would still last without DropSilent. Queues with
// a single copy wait that much longer for the node, so that they survive a short hang. They also
// wait for the link that follows a change of the route, because the node is known to run.
func (c *Cluster) Grace(node string) (grace time.Duration) {
	if c.network != nil {
		grace = max(time.Until(c.network.Rerouted(node).Add(linkTimeout)), 0)
	}
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	if o := c.nodes.others[node]; o != nil {
		grace = max(grace, o.grace())
	}
	return grace
}

func (o *other) grace() time.Duration {
	if !o.silent {
		return 0
	}
	return max(time.Until(o.linkEnds), 0)
}

// answers reports whether the link to the node is up and the node is not silent.
func (o *other) answers() bool { return o.up && !o.silent }

// Relays maps each node that is reachable only through a relay to that relay.
func (c *Cluster) Relays() map[string]string {
	if c.network == nil {
		return nil
	}
	return c.network.Relays()
}

// Choked returns the nodes to which the direct link carries heartbeats but no data.
func (c *Cluster) Choked() []string {
	if c.network == nil {
		return nil
	}
	return c.network.Choked()
}

// watchMembers points the failure detector at the Raft members. A starting node has no state yet,
// and may need a relay to get one.
func (c *Cluster) watchMembers() {
	members, err := c.meta.Members()
	if err != nil || c.network == nil {
		return
	}
	var ids []string
	for _, m := range members {
		ids = append(ids, m.ID)
	}
	c.network.Watch(ids)
}

// followDetector passes on the verdicts of the failure detector until the node closes.
func (n *nodes) followDetector() {
	c := n.cluster
	for {
		changed, verdicts := c.network.Changed(), map[string]bool{}
		n.change(func() bool {
			for node, o := range n.others {
				if silent := c.Silent(node); silent != o.silent {
					o.silent, o.linkEnds = silent, time.Now().Add(linkTimeout-c.FailureTimeout())
					verdicts[node] = silent
				}
			}
			n.reviewContact()
			n.reviewOutages()
			return len(verdicts) > 0
		})
		if len(verdicts) > 0 {
			n.sendReach()
			n.wakeWatcher()
		}
		for node, silent := range verdicts {
			if !silent {
				c.log.Info("node is heard again", "node", c.NodeName(node))
				continue
			}
			c.log.Warn("node is silent: it hangs or is cut off", "node", c.NodeName(node), "cluster.failure_timeout", c.FailureTimeout())
			if c.onSilent != nil {
				c.onSilent(node)
			}
		}
		if !tasks.Await(changed, c.tasks.Leaving()) {
			return
		}
	}
}

// wakeWatcher makes the watcher check immediately whether the metadata leader is gone.
func (n *nodes) wakeWatcher() { tasks.Signal(n.reachChanged) }
