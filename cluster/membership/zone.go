package membership

import (
	"context"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/tasks"
)

// announceZone commits this node's zone if the cluster may store it. It reports whether the metadata
// has it.
func (c *Cluster) announceZone(ctx context.Context) bool {
	s, zone := c.meta.State(), c.opts.Node.Zone
	if n := s.Node(c.opts.NodeID); n == nil || n.Zone == zone {
		return true
	}
	if !upgrade.Placement.In(s) {
		return false
	}
	_, err := c.Propose(ctx, meta.SetZone{Node: c.opts.NodeID, Zone: zone})
	if err != nil {
		c.log.Warn("the zone of this node could not be recorded, trying again", "zone", zone, "error", err)
	}
	return err == nil
}

// keepAnnouncingZone repeats announceZone until it succeeds, as when an upgrade is finished.
func (c *Cluster) keepAnnouncingZone() {
	for ctx := c.tasks.Staying(); !c.announceZone(ctx) && tasks.Sleep(ctx, time.Second); {
	}
}

// Zone returns the zone with which this node is configured, or "".
func (c *Cluster) Zone() string { return c.opts.Node.Zone }
