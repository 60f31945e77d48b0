package groups

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/tasks"
)

// A leader deletes the queues that the metadata lacks, which is wrong if the metadata is an older
// copy. The logs show that only after their replay, when the node already gives out the same ids again.
// So a file beside the journal has the id of the newest queue in it. The file may lag by a second, and
// is not synced: a missing or lower id raises no false alarm.

func (g *Groups) newestFile() string { return filepath.Join(g.opts.Dir, "newest-queue") }

// NewestQueue returns the id of the newest queue that the replicas are known to have held, or 0.
func (g *Groups) NewestQueue() (uint64, error) {
	text, err := diskread.File(g.newestFile())
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return 0, nil
	}
	return parseMark(text), err
}

// ForgetNewestQueue resets NewestQueue. It must be called before Open.
func (g *Groups) ForgetNewestQueue() error {
	if err := os.Remove(g.newestFile()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// recordNewestQueue keeps the file up to date until the node stops.
func (g *Groups) recordNewestQueue() {
	tick := clock.NewTicker(watchEvery)
	defer tick.Stop()
	var seen *meta.State
	var recorded uint64
	for tasks.Await(tick.C(), g.opts.Tasks.Leaving()) {
		s := g.opts.Cluster.State()
		if seen != nil && s.SameQueues(seen) {
			continue
		}
		id := max(recorded, newestOn(s, g.node))
		// The next tick repeats a write that has failed.
		if id == recorded || os.WriteFile(g.newestFile(), formatMark(id), 0o600) == nil {
			seen, recorded = s, id
		}
	}
}

// newestOn returns the greatest id among the queues of which node has a replica.
func newestOn(s *meta.State, node string) (id uint64) {
	for q := range s.AllQueues() {
		if def := s.ReplicaGroup(q.Group); def != nil && slices.Contains(def.Members, node) {
			id = max(id, q.ID)
		}
	}
	return id
}
