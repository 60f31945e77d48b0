package store

import (
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestTablesAreMerged has a new store make one table, and then more than Badger lets wait. None
// stays in the first level.
func TestTablesAreMerged(t *testing.T) {
	t.Parallel()
	s := openAt(t, Options{Dir: t.TempDir(), MemTable: 512 << 10})
	defer closeStore(t, s)
	base := uint64(0)
	for _, tables := range []int{1, 20} {
		for range tables {
			must(t, do(t, s, put(1, base, 1, 1, 16)))
			must(t, s.pad())
			base++
		}
		testwait.Until(t, "the last level to have all", func() bool {
			levels := s.db.Levels()
			return levels[0].NumTables == 0 && levels[len(levels)-1].NumTables > 0
		})
	}
}
