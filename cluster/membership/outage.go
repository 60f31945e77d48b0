package membership

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
)

// This file alone decides whether a node is awaited. That is so for every node that does not answer,
// whether it hangs, is cut off, has withdrawn, or has not been heard since this one started. Its run
// goes on, the clients of its classic queues wait, and classic queues wait for its clients.
//
// The wait ends when the node answers, after Options.SilenceTimeout, or on evidence that its process
// has ended: it has said so, its machine refuses connections, or its machine has closed the connection
// for its beats and takes no new one. Elections do not wait for any of this.

// ReturnTime is how long a node that is heard again gets to restore its links, and then its clients.
const ReturnTime = 10 * time.Second

// outage is the wait for one node. nodes.mu guards it.
type outage struct {
	since time.Time // when the node last answered; zero while it does
	limit time.Time // of the current outage
	until time.Time // end of the wait, at most limit; zero if there is none to speak of
	back  time.Time // when the node last returned in time
	// silent is set while the node is silent, without evidence that its process has ended. doubt is
	// when the doubt after its last silence ends; see doubt.go.
	silent bool
	doubt  time.Time
}

// returned records that the node answers. An absence shorter than brief leaves no trace.
func (w *outage) returned(now time.Time, brief time.Duration) {
	if now.Before(w.until) && now.Sub(w.since) >= brief {
		w.back = now
	}
	*w = outage{back: w.back, doubt: w.doubt}
}

// end stops the wait for good. The node's next process may send beats before it answers.
func (w *outage) end(now time.Time, brief time.Duration) {
	w.limit = earlier(w.until, now)
	if w.limit.Sub(w.since) < brief {
		w.limit = time.Time{}
	}
	w.until = w.limit
}

// outages is what can be read of all of them without a lock.
type outages struct {
	until    atomic.Pointer[time.Time]    // see InOutage; nil once that has passed
	woken    atomic.Pointer[time.Time]    // likewise, for the time after a pause of this process
	overdue  atomic.Pointer[[]meta.Owner] // see Overdue; may be nil
	doubt    atomic.Pointer[time.Time]    // until which this node is InDoubt; nil once that has passed
	isolated atomic.Bool                  // a majority of the nodes is silent
}

// ahead reports whether a time has yet to come. It reads no clock once it has said no.
func ahead(p *atomic.Pointer[time.Time]) bool {
	t := p.Load()
	return t != nil && (time.Until(*t) > 0 || !p.CompareAndSwap(t, nil) && p.Load() != nil)
}

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }

// SilenceTimeout returns how long an absent node is awaited, 0 for not at all.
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
		c.reviewOutage(o, c.network.Pulse(node), now)
		last = slices.MaxFunc([]time.Time{last, w.until, w.back.Add(ReturnTime)}, time.Time.Compare)
	}
	c.outages.until.Store(&last)
	n.reviewIsolation()
}

// reviewOutage updates the wait for one node. nodes.mu is held.
func (c *Cluster) reviewOutage(o *other, pulse network.Pulse, now time.Time) {
	w, brief := &o.outage, c.FailureTimeout()
	if o.answers() {
		if w.silent {
			w.doubt = now.Add(c.doubtAfter(now.Sub(w.since)))
		}
		w.returned(now, brief)
		return
	}
	if w.since.IsZero() {
		w.since = now
		if o.silent || pulse == network.PulseMissing {
			w.since = now.Add(-c.FailureTimeout())
		}
		w.limit = w.since.Add(c.SilenceTimeout())
		w.until = w.limit
	}
	w.silent = w.silent || (o.silent && now.Before(w.limit))
	switch {
	case o.stopped || pulse == network.PulseEnded:
		w.end(now, brief)
		w.silent, w.doubt = false, time.Time{}
	case pulse == network.PulseClosed: // time for two attempts to connect
		w.until = earlier(w.until, now.Add(c.FailureTimeout()/2))
	default:
		w.until = w.limit
	}
}

// notePause records that this process has not run for some time. If the others have found it silent,
// they close its links, which must not be taken for their end. It takes no lock.
func (c *Cluster) notePause(length time.Duration) {
	if length > c.FailureTimeout() && c.SilenceTimeout() > 0 {
		c.outages.woken.Store(new(time.Now().Add(linkTimeout)))
		c.outages.doubt.Store(new(time.Now().Add(c.doubtAfter(length))))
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
	return c.awaited(node, within)
}

// KeepsClients reports whether queues are to wait for the clients of a node whose link to this one has
// ended. The node answers or is awaited, and has not said that it has disconnected them.
func (c *Cluster) KeepsClients(node string) bool {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	o := c.nodes.others[node]
	if o == nil || c.SilenceTimeout() == 0 {
		return false
	}
	dismissed := o.unfit != nil && o.unfit.Cause != CauseBehind // a node that merely lags keeps them
	return !dismissed && (o.answers() || c.awaited(node, 0))
}

// awaited is Awaited with nodes.mu held.
func (c *Cluster) awaited(node string, within time.Duration) bool {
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
