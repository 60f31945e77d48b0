package node

import (
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// maxMoveMargin bounds what the broker's own moves leave free above the floor. So an operator can
	// block publishers with a huge store.min_free, and dead letters still flow.
	maxMoveMargin = 512 << 20
	// fillRate is about the most bytes that a node writes in a millisecond.
	fillRate = 1 << 20
)

// tightBelow returns the free space below which the broker's own moves wait: halfway between the disk
// alarm and the floor, where writes are refused.
func tightBelow(alarm, floor int64) int64 { return floor + min(max(alarm-floor, 0)/2, maxMoveMargin) }

// watchSpace tells the cluster whether this node's disk is tight, until the node stops. It looks more
// often near that limit, because a move writes as fast as the disk can.
func (n *Node) watchSpace() {
	for tight := false; ; {
		free, limit := n.store.FreeBytes(), tightBelow(n.diskLimit(), max(n.store.Floor(), n.broker.Leaders().Replicas().Floor()))
		if short(tight, free-limit, limit) != tight {
			if tight = !tight; tight {
				n.log.Warn("dead letters, due messages and queue moves wait for disk space", "disk_free", free, "needed", limit)
			} else {
				n.log.Info("dead letters, due messages and queue moves have disk space again", "disk_free", free)
			}
			n.broker.Cluster().SetTightDisk(tight)
		}
		if !tasks.SleepUnless(n.stopWatch, time.Duration(min(max((free-limit)/fillRate, 20), 1000))*time.Millisecond) {
			return
		}
	}
}
