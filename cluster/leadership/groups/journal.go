package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/syserr"
	"github.com/brokerd/brokerd/store/journal"
)

// An empty directory does not show whether a journal was lost, so the file Options.Mark records the
// journal's run number, which grows each time it is opened. The file is written after the journal
// is opened and before any group uses it. Earlier releases left it empty.

// openJournal opens the journal if needed, and fences the members whose entries it may have lost.
// quiet is journal.Options.Quiet. opening is held.
func (g *Groups) openJournal(quiet bool) error {
	if g.journal != nil || g.lost != nil {
		return g.lost
	}
	s := cmp.Or(g.atStart.Load(), g.opts.Cluster.State())
	lastRun, err := g.lastRun(s)
	if err != nil {
		return err
	}
	disk, err := g.journalDisk()
	if err != nil {
		return fmt.Errorf("groups: %w", err)
	}
	if g.disk, err = journal.Dir(filepath.Join(g.opts.Dir, "snapshots"), 0); err != nil {
		return fmt.Errorf("groups: %w", err)
	}
	o := journal.Options{Disk: disk, Quiet: quiet, LastRun: lastRun, Logger: g.opts.Logger, Sizes: g.journalSizes,
		FileSize: g.opts.Machine.JournalFileSize, Cache: g.logCache(), Unfilled: g.opts.Machine.ShortLogs.Unfilled}
	if hasOnlyCopy(s, g.node) {
		o.BeforeCut = g.keepDamaged
	}
	j, err := openAs("journal", journal.Open, o)
	if err != nil {
		return err
	}
	if err = g.distrust(s, j); err == nil {
		err = durable.Replace(g.opts.Mark, formatMark(j.Run()), 0o600)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("groups: %w", err), j.Close())
	}
	g.opts.Cluster.ReplicasFenced()
	g.journal = j
	g.atStart.Store(nil)
	g.written.Store(j)
	// Cancelled tasks may be blocked on a full disk.
	context.AfterFunc(g.opts.Tasks.Context(), g.stopWaiting)
	g.opts.Tasks.Spawn(func() { g.scrubJournal(j) })
	g.opts.Tasks.Spawn(func() { g.shrinkJournal(j) })
	g.opts.Tasks.Spawn(g.recordNewestQueue)
	return nil
}

// markFormat is the content of a mark: a number, and its complement as a check.
const markFormat = "%d %x\n"

func formatMark(n uint64) []byte { return fmt.Appendf(nil, markFormat, n, ^n) }

// parseMark returns 0 for a damaged mark.
func parseMark(text []byte) uint64 {
	var n, check uint64
	if _, err := fmt.Sscanf(string(text), markFormat, &n, &check); err != nil || check != ^n {
		return 0
	}
	return n
}

// lastRun returns journal.Options.LastRun. A journal that is gone is not replaced if it had the
// only copy of a queue: the directory may only have been moved. Only a restart looks for it again.
func (g *Groups) lastRun(s *meta.State) (run uint64, err error) {
	mark, err := diskread.File(g.opts.Mark)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	there, err2 := journal.Exists(g.opts.Dir)
	if err := errors.Join(err, err2); err != nil {
		return 0, fmt.Errorf("groups: %w", err)
	}
	run = parseMark(mark)
	switch {
	case there:
		return run, nil
	case hasOnlyCopy(s, g.node):
		g.lost = fmt.Errorf("%w: nothing is left in %s, where this node has had quorum queues", journal.ErrDamaged, g.opts.Dir)
	}
	return max(run, 1), g.lost
}

// distrust fences this node's members if the journal may have lost entries, so that an incomplete
// log cannot decide an election; see replica.Distrust.
func (g *Groups) distrust(s *meta.State, j *journal.Journal) error {
	if j.Loss() == journal.Lost {
		g.damages.Add(1)
	}
	if alone(s, g.node) && !hasOnlyCopy(s, g.node) { // nothing depends on it
		if err := g.renewDamagedRecords(s, j); err != nil {
			return err
		}
		return j.ClearLoss()
	}
	var own []uint64
	for def := range s.GroupsWithRecords() {
		if slices.Contains(def.Members, g.node) {
			own = append(own, def.ID)
		}
	}
	return replica.Distrust(j, g.opts.Cluster.ReplicasStale(), own...)
}

// keepDamaged preserves, under another name, a file that the journal is about to cut.
func (g *Groups) keepDamaged(name string) error {
	kept, err := durable.Keep(filepath.Join(g.opts.Dir, name), ".damaged")
	if err == nil {
		g.opts.Logger.Warn("a file of the damaged journal is set aside, as no other node has all its queues", "file", kept)
	}
	return err
}

// alone reports whether node is the only node of the cluster.
func alone(s *meta.State, node string) bool {
	for n := range s.Nodes() {
		if n.Name != node {
			return false
		}
	}
	return true
}

// hasOnlyCopy reports whether node is the only member of a group with messages.
func hasOnlyCopy(s *meta.State, node string) bool {
	for def := range s.GroupsWithRecords() {
		if s.HoldsMessages(def.ID) && slices.Equal(def.Members, []string{node}) {
			return true
		}
	}
	return false
}

// stopWaiting makes journal writes fail instead of waiting for disk space.
func (g *Groups) stopWaiting() {
	if j := g.written.Load(); j != nil {
		j.StopWaiting()
	}
}

// Writes returns how often the journal was written since the start.
func (g *Groups) Writes() uint64 {
	if j := g.written.Load(); j != nil {
		return uint64(j.Writes())
	}
	return 0
}

// Trouble returns the error that keeps this node from storing messages of quorum queues, or nil.
func (g *Groups) Trouble() error {
	if err := g.trouble.Load(); err != nil {
		return *err
	}
	if j := g.written.Load(); j != nil && !g.onlyRecords() {
		return cmp.Or(j.Trouble(), g.stuck())
	}
	return nil
}

// Full returns an error while the journal waits for room, and with it all acknowledgements.
func (g *Groups) Full() error {
	if j := g.written.Load(); j != nil && !g.onlyRecords() {
		if err := j.Trouble(); syserr.Is(err, syscall.ENOSPC, syscall.EDQUOT) {
			return err
		}
	}
	return nil
}

// logCache returns journal.Options.Cache. A node has several logs, so a small one caches less of each.
// At the least memory limit that is still two entries of the largest size.
func (g *Groups) logCache() int64 {
	if short := g.opts.Machine.ShortLogs.Cache; short != 0 || g.opts.Budget == nil {
		return short
	}
	return min(g.opts.Budget.Memory()/64, 4<<20)
}

// Stalled is [journal.Journal.Stalled] for this node's journal.
func (g *Groups) Stalled() time.Duration {
	if j := g.written.Load(); j != nil && !g.onlyRecords() {
		return j.Stalled()
	}
	return 0
}
