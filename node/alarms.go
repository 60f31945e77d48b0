package node

import (
	"fmt"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/clock"
)

// Alarms block publishing connections while memory or disk is short (docs/behaviour.md 13).

const (
	watchInterval = 250 * time.Millisecond
	// An alarm ends only with this margin to its limit, in percent, so that it does not flap.
	hysteresis = 5
)

// watchResources raises and ends the alarms until the node stops.
func (n *Node) watchResources() {
	n.watch.Go(n.watchSpace)
	n.watch.Go(n.keepBallast)
	n.watch.Go(n.tidyUp)
	n.watch.Go(n.followMemory)
	tick := clock.NewTicker(watchInterval)
	defer tick.Stop()
	var memory, disk, severe, wasMild bool
	var room headroom
	garbage := collector{spawn: n.watch.Go, collect: func() int64 {
		debug.FreeOSMemory()
		return memoryInUse()
	}}
	raised, lastMark := "", int64(0)
	for n.awaitCheck(tick.C()) {
		n.divideMemory(&room)
		cfg, used := n.live.Load(), n.memoryUsed()
		mark := cfg.Memory.Watermark()
		n.shortages.Store(&shortages{memory, disk})
		if n.cfg.Machine.Simulator != nil || mark <= 0 {
			memory = short(memory, mark-used, mark)
		} else if mark != lastMark { // a new limit applies in this round
			memory = short(memory, mark-used, mark) && short(memory, mark-garbage.collect(), mark)
		} else {
			memory = garbage.alarm(memory, used, mark)
		}
		lastMark = mark
		free, enough := n.store.FreeBytes(), n.diskLimit()
		n.lastDiskLimit.Store(enough)
		disk = short(disk, free-enough, enough)
		var names []string
		if memory {
			names = append(names, "memory")
		}
		if disk {
			names = append(names, "disk")
		}
		reason := strings.Join(names, " & ")
		// A mild alarm spares the stream protocol, because streams do not keep their messages in memory.
		if severe = severe && memory; memory {
			ceiling := cfg.Memory.Ceiling()
			severe = short(severe, ceiling-used, ceiling)
		}
		mild := memory && !disk && !severe && n.broker.Adopted(upgrade.MildAlarms)
		if reason == raised && mild == wasMild {
			continue
		}
		for _, source := range []string{"memory", "disk"} {
			if was, is := strings.Contains(raised, source), strings.Contains(reason, source); is && !was {
				n.broker.Notify("alarm.set", "source", source)
			} else if was && !is {
				n.broker.Notify("alarm.cleared", "source", source)
			}
		}
		raised, wasMild = reason, mild
		if reason == "" {
			n.log.Info("resource alarm over", "memory_used", used, "disk_free", free)
		} else {
			n.log.Warn("resource alarm: publishing connections are blocked on all nodes", "short_of", reason,
				"memory_used", used, "memory_limit", cfg.Memory.Watermark(), "disk_free", free, "disk_min_free", enough, "streams_continue", mild)
		}
		if mild {
			n.broker.Cluster().SetMildAlarm()
		} else {
			n.broker.Cluster().SetAlarms(names)
		}
	}
}

// awaitCheck waits for a tick or for checkResources. It returns false when the node stops.
func (n *Node) awaitCheck(tick <-chan time.Time) bool {
	select {
	case <-tick:
	case <-n.checkNow:
	case <-n.stopWatch:
		return false
	}
	return true
}

// checkResources returns when watchResources has applied the current limits.
func (n *Node) checkResources() {
	for range 2 { // it takes the second request after it has served the first
		select {
		case n.checkNow <- struct{}{}:
		case <-n.stopWatch:
		}
	}
}

// short reports whether an alarm is on, given its previous state and the room left to the limit.
func short(was bool, left, limit int64) bool {
	if was {
		return left < limit*hysteresis/100
	}
	return left < 0
}

// memoryUsed returns the bytes that count towards the alarm. A simulated node shares its process.
func (n *Node) memoryUsed() int64 {
	if s := n.cfg.Machine.Simulator; s != nil {
		return s.Memory() + n.memory.Resident()
	}
	return memoryInUse()
}

// statm stays open, because a node reads it several times a second, and to open it takes eight more
// system calls.
var statm = sync.OnceValues(func() (*os.File, error) { return os.Open("/proc/self/statm") })

// memoryInUse returns the resident bytes that are not backed by files, which the system can
// reclaim. Without /proc it uses the stats of the Go runtime.
func memoryInUse() int64 {
	if f, err := statm(); err == nil {
		var b [256]byte
		n, _ := f.ReadAt(b[:], 0) // io.EOF, because the file is shorter; Sscan notices a failure
		var size, resident, shared int64
		if _, err := fmt.Sscan(string(b[:n]), &size, &resident, &shared); err == nil {
			return (resident - shared) * int64(os.Getpagesize())
		}
	}
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	return int64(s[0].Value.Uint64() - s[1].Value.Uint64())
}
