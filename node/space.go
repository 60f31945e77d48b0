package node

import (
	"cmp"
	"math/bits"
	"time"

	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/store/volume"
)

const (
	// maxMoveMargin bounds what the broker's own moves leave free above the floor. So an operator can
	// block publishers with a huge store.min_free, and dead letters still flow.
	maxMoveMargin = 512 << 20
	// fillRate is about the most bytes that a node writes in a millisecond.
	fillRate = 1 << 20
	// unboundedRoom is more bytes than publishers can have in flight.
	unboundedRoom = 1 << 40
)

// volumeOf returns the size of the file system that has, or will have, a folder of the data directory.
func (n *Node) volumeOf(dir string) volume.Size {
	if n.cfg.Machine.Simulator != nil {
		return 0
	}
	return cmp.Or(volume.Of(dir), volume.Of(n.dir.Path()))
}

// hardFloor is the free space at which the store refuses writes. It is well below the alarm, so
// that messages in flight still fit.
func hardFloor(minFree int64, v volume.Size) int64 { return min(v.Floor(), max(32<<20, minFree/2)) }

// diskLimit is store.min_free, raised so that the alarm comes before the store or the journal refuses
// a write; 0 for no alarm. Unless the operator has chosen it, it is at most a quarter of a small volume.
func (n *Node) diskLimit() int64 {
	limit := n.live.Load().Store.MinFree
	if limit == 0 {
		return 0
	}
	margin := hardFloor(n.cfg.Store.MinFree, 0)
	if n.volume.Small() && n.broker.Adopted(upgrade.SmallFiles) {
		margin = min(margin, int64(n.volume)/8)
		chosen := limit != n.cfg.Store.MinFree || n.cfg.Source("store.min_free").Origin != config.FromDefault
		if !chosen {
			limit = min(limit, int64(n.volume)/4)
		}
	}
	if n.broker.Adopted(upgrade.JournalAlarm) {
		limit = max(limit, n.broker.Leaders().Replicas().Floor())
	}
	return max(limit, n.store.Floor()+margin)
}

// tightBelow returns the free space below which the broker's own moves wait: halfway between the disk
// alarm and the floor, where writes are refused.
func tightBelow(alarm, floor int64) int64 { return floor + min(max(alarm-floor, 0)/2, maxMoveMargin) }

// floor returns the free space below which neither the store nor the journal takes messages.
func (n *Node) floor() int64 {
	if n.hasJournal() {
		return max(n.store.Floor(), n.volume.Floor())
	}
	return n.store.Floor()
}

func (n *Node) hasJournal() bool { return n.broker.Leaders().Replicas().Floor() > 0 }

// roomToTell returns the argument of diskroom.Room.SetOwn for so many bytes. It keeps three binary digits, so
// that the other nodes seldom need news.
func roomToTell(room int64) int64 {
	if room >= unboundedRoom {
		return 0
	}
	room = max(room, 1)
	unit := int64(1) << max(bits.Len64(uint64(room))-3, 0)
	return room / unit * unit
}

// watchSpace tells the cluster how much room this node's disk has for publishers, and whether it is
// tight, until the node stops. It looks more often near that limit, because a move writes as fast as
// the disk can. So do publishers, and the alarm must not wait for its next regular check then.
func (n *Node) watchSpace() {
	told := int64(0)
	for tight, wasLow := false, false; ; {
		free, alarm := n.store.FreeBytes(), n.diskLimit()
		low := free < alarm
		if low && !wasLow {
			tasks.Signal(n.checkNow)
		}
		wasLow = low
		if room := roomToTell(free - tightBelow(alarm, n.floor())); room != told {
			told = room
			n.broker.Cluster().DiskRoom().SetOwn(room)
		}
		limit := tightBelow(alarm, max(n.store.Floor(), n.broker.Leaders().Replicas().Floor()))
		if short(tight, free-limit, limit) != tight {
			if tight = !tight; tight {
				n.log.Warn("dead letters, due messages and queue moves wait for disk space", "disk_free", free, "needed", limit)
			} else {
				n.log.Info("dead letters, due messages and queue moves have disk space again", "disk_free", free)
			}
			n.broker.Cluster().SetTightDisk(tight)
		}
		pause := time.Duration(min(max((free-limit)/fillRate, 20), 1000)) * time.Millisecond
		if !tasks.SleepUnless(n.stopWatch, min(pause, clock.UntilTick(time.Second))) {
			return
		}
	}
}
