package store

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestScrub damages a block of a classic queue and one of a replicated queue in an open store.
func TestScrub(t *testing.T) {
	t.Parallel()
	o := Options{Dir: t.TempDir(), Replicated: func(queue uint64) bool { return queue == 3 }}
	s := openAt(t, o)
	defer func() { closeStore(t, s) }()
	replicated := put(3, 0, 1, 1, 2000)
	must(t, do(t, s, put(2, 0, 1, 1, 2000)))
	must(t, do(t, s, replicated))
	fill(t, s, sweepBatch+1) // their keys come first
	for _, at := range []int{1000, 3000} {
		must(t, overwrite(files(t, o.Dir, "values/*.vlog")[0], at, []byte("rot")))
	}
	must(t, errors.Join(s.Scrub(t.Context()), s.Scrub(t.Context())))
	if st := s.Stats(); st.Corrupt != 1 || st.CorruptCopies != 0 || st.Scrubs != 2 {
		t.Errorf("after two passes: %+v, want one damaged block", st)
	}
	if _, err := s.Load(3, replicated.Desc); !errors.Is(err, block.ErrCorrupt) || s.Stats().CorruptCopies != 1 {
		t.Errorf("load of the damaged copy: %v, %+v", err, s.Stats())
	}
	if _, err := s.Load(3, put(3, 7, 1, 1, 20).Desc); !errors.Is(err, block.ErrCorrupt) || s.Stats().CorruptCopies != 1 {
		t.Errorf("load of a copy that is not stored: %v, %+v", err, s.Stats())
	}
	must(t, do(t, s, &block.Op{Kind: block.OpDelete, Queue: 3, Remove: []block.Desc{replicated.Desc}}))
	must(t, do(t, s, put(3, 0, 1, 1, 2000)))
	closeStore(t, s)

	o.tick = noTick // no compaction
	s = openAt(t, o)
	if got, err := s.Load(3, replicated.Desc); err != nil || string(got) != content(replicated) {
		t.Errorf("load of the block that was put again: %v", err)
	}
	must(t, overwrite(files(t, o.Dir, "*.sst")[0], 100, []byte("rot")))
	if err := s.Scrub(t.Context()); err != nil || !s.Stats().BadTable {
		t.Errorf("scrub with a damaged table: %v, %+v", err, s.Stats())
	}
}

// TestDamagedDiscards has DISCARD say that a file with live blocks behind a damaged one is garbage.
func TestDamagedDiscards(t *testing.T) {
	t.Parallel()
	o := Options{Dir: t.TempDir(), tick: 10 * time.Millisecond}
	s := openAt(t, o)
	ops := fill(t, s, 20)
	closeStore(t, s)
	name := files(t, o.Dir, "values/*.vlog")[0]
	must(t, overwrite(name, 1000, []byte("rot")))
	be := binary.BigEndian
	must(t, overwrite(s.discardName(), 0, be.AppendUint64(be.AppendUint64(nil, fileID(name)), 1<<40)))
	s = openAt(t, o)
	testwait.Until(t, "collection", func() bool { return s.Stats().GCRuns > 0 })
	closeStore(t, s)
	checkDamaged(t, o.Dir, ops, 1)
}

// TestStrayFiles checks that files of other programs are neither synced in place of the logs, nor
// taken for damage.
func TestStrayFiles(t *testing.T) {
	t.Parallel()
	o := Options{Dir: t.TempDir(), datasync: func(f *os.File) error {
		if filepath.Base(f.Name())[0] == '.' {
			t.Errorf("%s is synced", f.Name())
		}
		return nil
	}}
	s := openAt(t, o)
	for _, name := range []string{"._00001.mem", "._000001.sst", "values/._000001.vlog", "values/000001 copy.vlog"} {
		must(t, os.WriteFile(filepath.Join(o.Dir, name), []byte("of another program"), 0o600))
	}
	fill(t, s, 4)
	closeStore(t, s)
	s = openAt(t, o)
	defer closeStore(t, s)
	if st, r := s.Stats(), s.Recovered()[1]; st.Damaged != 0 || len(r.Blocks) != 4 || !r.Clean {
		t.Errorf("recovered %+v with %+v, want 4 blocks and no damage", r, st)
	}
}
