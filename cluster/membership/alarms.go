package membership

import (
	"slices"

	"github.com/brokerd/brokerd/cluster/diskroom"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// SetAlarms sets this node's resource alarms ("memory", "disk") and broadcasts them.
func (c *Cluster) SetAlarms(names []string) { c.setAlarms(names, false) }

// SetMildAlarm is SetAlarms for a memory alarm that leaves room for publishers of the stream protocol.
func (c *Cluster) SetMildAlarm() { c.setAlarms([]string{"memory"}, true) }

// AlarmsAreMild reports whether no node has another alarm than that of SetMildAlarm.
func (c *Cluster) AlarmsAreMild() bool {
	n := c.nodes
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, o := range n.others {
		if len(o.alarms) > 0 && !o.mild {
			return false
		}
	}
	return len(n.own) == 0 || n.mild
}

func (c *Cluster) setAlarms(names []string, mild bool) {
	n := c.nodes
	n.mu.Lock()
	n.own, n.mild = slices.Clone(names), mild
	n.mu.Unlock()
	n.sendAlarms(n.reached()...)
	n.reportAlarms()
}

// SetTightDisk broadcasts whether this node's disk has no room for the broker's own moves.
func (c *Cluster) SetTightDisk(tight bool) {
	n := c.nodes
	n.mu.Lock()
	n.tight = tight
	n.mu.Unlock()
	n.sendAlarms(n.reached()...)
	n.reportAlarms()
}

// TightDisks returns the ids of the nodes with a tight disk. It takes no lock, and the caller must not
// change the result.
func (c *Cluster) TightDisks() []string {
	if list := c.nodes.tightDisks.Load(); list != nil {
		return *list
	}
	return nil
}

// DiskRoom returns the room on the disks of all nodes.
func (c *Cluster) DiskRoom() *diskroom.Room { return c.nodes.room }

// sendAlarms sends this node's alarms to other nodes without waiting for them. It reports whether
// their links have taken them.
func (n *nodes) sendAlarms(to ...string) (sent bool) {
	n.telling.Lock()
	defer n.telling.Unlock()
	n.mu.Lock()
	own, mild, tight := slices.Clone(n.own), n.mild, n.tight
	n.mu.Unlock()
	sent = true
	for _, name := range to {
		r := n.room.ReportFor(name)
		a := &peerv1.Alarms{Names: own, Mild: mild, TightDisk: tight, DiskRoom: r.Room, Lends: r.Lends, DiskGrants: r.Grants}
		for _, ask := range r.Asks {
			a.DiskLoans = append(a.DiskLoans, &peerv1.DiskLoan{Id: ask.ID, Bytes: ask.Bytes})
		}
		if !n.cluster.links.Notify(name, &peerv1.Notice{Alarms: a}) {
			sent = false
		}
	}
	return sent
}

// roomReport returns what a says of the room on the disks.
func roomReport(a *peerv1.Alarms) diskroom.Report {
	r := diskroom.Report{Room: a.GetDiskRoom(), Lends: a.GetLends(), Grants: slices.Clone(a.GetDiskGrants())}
	for _, l := range a.GetDiskLoans() {
		r.Asks = append(r.Asks, diskroom.Ask{ID: l.GetId(), Bytes: l.GetBytes()})
	}
	return r
}

// reportAlarms passes the alarms of all nodes to Options.Alarmed, because a message published here
// may be routed to any node. It also updates TightDisks.
func (n *nodes) reportAlarms() {
	n.telling.Lock()
	defer n.telling.Unlock()
	n.mu.Lock()
	all := slices.Clone(n.own)
	var tight []string
	if n.tight {
		tight = append(tight, n.cluster.opts.NodeID)
	}
	for node, o := range n.others {
		if all = append(all, o.alarms...); o.tight {
			tight = append(tight, node)
		}
	}
	n.mu.Unlock()
	n.tightDisks.Store(&tight)
	if slices.Sort(all); n.cluster.opts.Alarmed != nil {
		n.cluster.opts.Alarmed(slices.Compact(all))
	}
}

// Alarms returns the active resource alarms by node id.
func (c *Cluster) Alarms() map[string][]string {
	n := c.nodes
	n.mu.Lock()
	defer n.mu.Unlock()
	all := map[string][]string{}
	if len(n.own) > 0 {
		all[c.opts.NodeID] = slices.Clone(n.own)
	}
	for name, o := range n.others {
		if len(o.alarms) > 0 {
			all[name] = slices.Clone(o.alarms)
		}
	}
	return all
}

// DiskAlarm reports whether any node is short of disk space.
func (c *Cluster) DiskAlarm() bool {
	for _, names := range c.Alarms() {
		if slices.Contains(names, "disk") {
			return true
		}
	}
	return false
}
