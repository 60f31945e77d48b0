package membership

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
)

// A node whose beats stop without a sign that its process has ended is awaited: its run goes on, and
// the clients of its classic queues wait. That ends when its link is back, when its machine refuses
// connections, or after Options.SilenceTimeout. Elections do not wait for it.

// ReturnTime is how long a node that is heard again gets to restore its links, and then its clients.
const ReturnTime = 10 * time.Second

// outage is the wait for one node. nodes.mu guards it.
type outage struct {
	limit time.Time // of the current outage; zero if there is none
	until time.Time // end of the wait, at most limit
	back  time.Time // when the node last returned in time
}

// outages is what can be read of all of them without a lock.
type outages struct {
	until   atomic.Pointer[time.Time]    // see InOutage; nil once that has passed
	woken   atomic.Pointer[time.Time]    // likewise, for the time after a pause of this process
	overdue atomic.Pointer[[]meta.Owner] // see Overdue; may be nil
}

// ahead reports whether a time has yet to come. It reads no clock once it has said no.
func ahead(p *atomic.Pointer[time.Time]) bool {
	t := p.Load()
	return t != nil && (time.Until(*t) > 0 || !p.CompareAndSwap(t, nil) && p.Load() != nil)
}

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }

// SilenceTimeout returns how long a silent node is awaited, 0 for not at all.
func (c *Cluster) SilenceTimeout() time.Duration {
	if c.opts.SilenceTimeout == nil {
		return 0
	}
	return c.opts.SilenceTimeout()
}

// reviewOutages follows a change of a link or of the failure detector. mu is held.
func (n *nodes) reviewOutages() {
	c, now := n.cluster, time.Now()
	if c.network == nil {
		return
	}
	var last time.Time
	for node, o := range n.others {
		w := &o.outage
		switch pulse := c.network.Pulse(node); {
		case o.answers():
			if now.Before(w.until) {
				w.back = now
			}
			w.limit, w.until = time.Time{}, time.Time{}
		case pulse == network.PulseEnded || o.stopped:
			w.until = earlier(w.until, now)
		case pulse == network.PulseMissing:
			if w.limit.IsZero() {
				w.limit = now.Add(c.SilenceTimeout() - c.FailureTimeout())
			}
			w.until = w.limit
		default:
			w.until = earlier(w.until, now.Add(ReturnTime))
		}
		last = slices.MaxFunc([]time.Time{last, w.until, w.back.Add(ReturnTime)}, time.Time.Compare)
	}
	c.outages.until.Store(&last)
}

// notePause records that this process has not run for some time. If the others have found it silent,
// they close its links, which must not be taken for their end. It takes no lock.
func (c *Cluster) notePause(length time.Duration) {
	if length > c.FailureTimeout() && c.SilenceTimeout() > 0 {
		c.outages.woken.Store(new(time.Now().Add(linkTimeout)))
	}
}

// InOutage reports whether any node is awaited, or has just returned. It takes no lock.
func (c *Cluster) InOutage() bool { return ahead(&c.outages.until) || ahead(&c.outages.woken) }

// Awaits reports whether a node does not answer, but may return with all that it had.
func (c *Cluster) Awaits(node string) bool { return c.Awaited(node, 0) }

// Awaited is like Awaits, but stays true for some time after the node has returned or was given up.
func (c *Cluster) Awaited(node string, within time.Duration) bool {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	o := c.nodes.others[node]
	switch {
	case o == nil || o.stopped || c.SilenceTimeout() == 0:
		return false
	case o.answers():
		return time.Since(o.outage.back) < within
	}
	// After a silence, either side may still close a link that has timed out.
	shaky := ahead(&c.outages.woken) || time.Since(o.outage.back) < linkTimeout
	return time.Since(o.outage.until) < within || shaky && c.network.Pulse(node) != network.PulseEnded
}

// Overdue returns the runs that would be declared down if their nodes were not awaited. Work that any
// node can do need not wait for them. Only the metadata leader knows of any.
func (c *Cluster) Overdue() []meta.Owner {
	runs := c.outages.overdue.Load()
	if runs == nil || !c.meta.IsLeader() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(*runs), func(run meta.Owner) bool { return c.Reachable(run.Node) })
}

// giveUp returns those of the unreachable runs that are not awaited, and notes all for Overdue.
func (c *Cluster) giveUp(runs []meta.Owner) []meta.Owner {
	c.outages.overdue.Store(new(slices.Clone(runs)))
	return slices.DeleteFunc(runs, func(run meta.Owner) bool { return c.Awaits(run.Node) })
}

// Deserted reports whether a node has been unreachable for NodeTimeout, while this one is linked to a
// majority that does not reach it either.
func (c *Cluster) Deserted(node string) bool {
	n := c.nodes
	members, err := c.meta.Members()
	if err != nil || n.away(node, time.Time{}) < c.opts.NodeTimeout {
		return false
	}
	var agreeing []string
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, o := range n.others {
		if o.answers() && slices.Contains(o.reaches, c.opts.NodeID) && !slices.Contains(o.reaches, node) {
			agreeing = append(agreeing, name)
		}
	}
	return cutOff(members, c.opts.NodeID, agreeing) == nil
}
