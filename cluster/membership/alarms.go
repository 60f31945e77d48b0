package membership

import (
	"slices"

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

// SetDiskRoom broadcasts how many more bytes of published messages this node's disk takes. A full one
// reports 1, because 0 stands for no bound.
func (c *Cluster) SetDiskRoom(bytes int64) {
	n := c.nodes
	n.mu.Lock()
	n.room = bytes
	n.mu.Unlock()
	n.sendAlarms(n.reached()...)
	n.reportAlarms()
}

// DiskShare returns the room of the fullest disk, and how many published bytes this node may have in
// flight so that those of all nodes fit into it. Both are 0 for any number. It takes no lock.
func (c *Cluster) DiskShare() (share, room int64) {
	if d := c.nodes.diskShare.Load(); d != nil {
		return d.share, d.room
	}
	return 0, 0
}

// diskShare holds the results of DiskShare.
type diskShare struct{ share, room int64 }

// shareOfRoom computes DiskShare. mu is held.
func (n *nodes) shareOfRoom() *diskShare {
	least, senders := n.room, int64(1)
	for _, o := range n.others {
		if o.up {
			senders++
		}
		if o.room > 0 && (least == 0 || o.room < least) {
			least = o.room
		}
	}
	return &diskShare{share: (least + senders - 1) / senders, room: least}
}

// sendAlarms sends this node's alarms to other nodes without waiting for them.
func (n *nodes) sendAlarms(to ...string) {
	n.telling.Lock()
	defer n.telling.Unlock()
	n.mu.Lock()
	own, mild, tight, room := slices.Clone(n.own), n.mild, n.tight, n.room
	n.mu.Unlock()
	for _, name := range to {
		n.cluster.links.Notify(name, &peerv1.Notice{Alarms: &peerv1.Alarms{Names: own, Mild: mild, TightDisk: tight, DiskRoom: room}})
	}
}

// reportAlarms passes the alarms of all nodes to Options.Alarmed, because a message published here
// may be routed to any node. It also updates TightDisks and DiskShare.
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
	n.diskShare.Store(n.shareOfRoom())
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
