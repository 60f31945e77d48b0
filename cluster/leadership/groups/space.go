package groups

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/store/journal"
)

// journalSizes implements journal.Options.Sizes.
func (g *Groups) journalSizes() (first, largest int64) {
	if !upgrade.SmallFiles.In(g.opts.Cluster.Meta().State()) {
		return 0, 0
	}
	return g.opts.Volume.JournalFiles()
}

// Floor returns the free bytes below which the journal cannot get a file of its usual size, or 0 if no
// queue depends on it. Publishers must be blocked from there on, because what is left is for emptying
// the queues.
func (g *Groups) Floor() int64 {
	if j := g.written.Load(); j != nil {
		for range g.opts.Cluster.State().ReplicaGroups() {
			return g.opts.Volume.Floor() + j.FileSize()
		}
	}
	return 0
}

// diskAlarm implements replica.Options.DiskAlarm.
func (g *Groups) diskAlarm() bool { return slices.Contains(g.opts.Cluster.Alarms()[g.node], "disk") }

// storeRoom returns replica.Options.Room, or nil for a store that is on no disk.
func (g *Groups) storeRoom() func() int64 {
	if s, ok := g.opts.Store.(interface{ Room() int64 }); ok {
		return s.Room
	}
	return nil
}

// shrinkJournal removes the journal's unused files during a disk alarm. The members cannot see to
// that, because the last one may be gone.
func (g *Groups) shrinkJournal(j *journal.Journal) {
	tick := clock.NewTicker(time.Second)
	defer tick.Stop()
	for tasks.Await(tick.C(), g.opts.Tasks.Leaving()) {
		if g.diskAlarm() {
			j.Shrink()
		}
	}
}

// unreached implements replica.Options.Away.
func (g *Groups) unreached(node string) bool {
	return node != g.node && !slices.Contains(g.opts.Cluster.Reached(), node)
}
