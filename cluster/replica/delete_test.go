package replica

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestDeleteLeavesNothing deletes a member that has a log, a snapshot, and blocks in the node's
// store.
func TestDeleteLeavesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, 20<<10, nil)
		n := w.nodes[0]
		left := func() (logs, snapshots, blocks int) {
			names, err := n.disk.Dir("snapshots").List()
			must(t, err)
			must(t, n.disk.Do(func() { blocks = len(n.store.now) }))
			if slices.Contains(n.journal.Groups(), 1) {
				logs = 1
			}
			return logs, len(names), blocks
		}
		for base := range uint64(100) {
			w.do(put(base, 1, 1000))
		}
		testwait.Within(t, patience, "the log to be cut", func() bool {
			logs, snapshots, blocks := left()
			return logs > 0 && snapshots > 0 && blocks > 0
		})
		w.isolate(n)
		g := n.group
		n.group = nil
		defer func() { must(t, n.journal.Close()) }()
		must(t, g.Close())
		must(t, g.Delete())
		if logs, snapshots, blocks := left(); logs+snapshots+blocks > 0 {
			t.Errorf("%d logs, %d snapshots and %d blocks are left, want none", logs, snapshots, blocks)
		}
	})
}
