package journal_test

import (
	"bytes"
	"log/slog"
	"runtime"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/store/journal"
)

// TestSmallEntriesStayWithinTheCache: those of a slow publisher have a few bytes each, in buffers
// that had room for more.
func TestSmallEntriesStayWithinTheCache(t *testing.T) {
	const cache, batch, entries = 1 << 20, 1000, 50_000
	heap := func() int64 {
		var s runtime.MemStats
		runtime.GC()
		runtime.GC() // the pool of write buffers keeps them through one collection
		runtime.ReadMemStats(&s)
		return int64(s.HeapAlloc)
	}
	dir, err := journal.Dir(t.TempDir(), 0)
	must(t, err)
	j, err := journal.Open(journal.Options{Disk: dir, Cache: cache, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	defer func() { must(t, j.Close()) }()
	l, data, before := j.Log(1), []byte("twenty bytes of data"), heap()
	for index := uint64(1); index <= entries; {
		var list []*raft.Log
		for ; len(list) < batch; index++ {
			list = append(list, &raft.Log{Index: index, Term: 1, Data: append(make([]byte, 0, 1<<10), data...)})
		}
		must(t, l.StoreLogs(list))
	}
	if grown := heap() - before; grown > 4*cache { // with the places of all entries, and the buffers of the writer
		t.Errorf("%d entries take %d bytes of memory, with a cache of %d", entries, grown, cache)
	}
	var last raft.Log
	if must(t, l.GetLog(entries, &last)); !bytes.Equal(last.Data, data) {
		t.Errorf("the last entry has %q", last.Data)
	}
}
