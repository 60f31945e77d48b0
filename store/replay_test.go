package store

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// openOnPlatter opens a store in which no key is synced because time has passed.
func openOnPlatter(t *testing.T, dir string) (*Store, *platter) {
	p := &platter{ends: map[string]int64{}}
	s := openAt(t, Options{Dir: dir, ValueFile: 16 << 20, MinFree: 256 << 20, tick: noTick, keysLag: time.Hour, datasync: p.sync})
	t.Cleanup(func() { closeStore(t, s) })
	return s, p
}

// blocksAfterCut returns the offsets of the blocks that a power cut leaves of queue 1, and its
// states.
func blocksAfterCut(t *testing.T, dir string) (bases []uint64, states int) {
	s := openAt(t, Options{Dir: dir})
	defer closeStore(t, s)
	r := s.Recovered()[1]
	if r == nil {
		return nil, 0
	}
	for _, d := range r.Blocks {
		_, err := s.Load(1, d)
		must(t, err)
		bases = append(bases, d.Base)
	}
	if s.stats.damaged.Load() > 0 {
		t.Error("a power cut is reported as damage")
	}
	return bases, len(r.States)
}

func TestSmallCommitSyncsOneFile(t *testing.T) {
	t.Parallel()
	s, p := openOnPlatter(t, t.TempDir())
	must(t, do(t, s, put(1, 0, 1, 1, 1024)))
	var synced []string
	p.after = func(name string) { synced = append(synced, filepath.Ext(name)) }
	for i, size := range []int{1024, 1024, 100 << 10} {
		s.Submit(&block.Op{Kind: block.OpGone, Queue: 1, Gone: []uint64{1}, Lazy: true})
		must(t, do(t, s, put(1, uint64(1+i), 1, 1, size)))
	}
	must(t, do(t, s, put(1, 4, 1, 1, 16)))
	if p.after = nil; !slices.Equal(synced, []string{".vlog", ".vlog", ".vlog", ".mem"}) {
		t.Errorf("four commits synced %v", synced)
	}
}

func TestConfirmPrecedesSyncOfAcknowledgements(t *testing.T) {
	t.Parallel()
	var armed atomic.Bool
	synced := make(chan struct{})
	s := openAt(t, Options{Dir: t.TempDir(), tick: noTick, keysLag: 1, datasync: func(f *os.File) error {
		if filepath.Ext(f.Name()) == ".mem" && armed.Swap(false) {
			select {
			case synced <- struct{}{}:
			case <-time.After(testwait.Patience):
			}
		}
		return nil
	}})
	defer closeStore(t, s)
	must(t, do(t, s, put(1, 0, 1, 1, 1024)))
	armed.Store(true)
	must(t, do(t, s, put(1, 1, 1, 1, 1024))) // without acknowledgements, no keys are synced
	s.Submit(&block.Op{Kind: block.OpGone, Queue: 1, Gone: []uint64{1}, Lazy: true})
	must(t, do(t, s, put(1, 2, 1, 1, 1024)))
	select {
	case <-synced:
	case <-time.After(testwait.Patience):
		t.Error("the acknowledgement is not synced after the confirm")
	}
}

// A replay copies values, so at most 8 MiB, an eighth of the default MinFree, may depend on one.
func TestReplayIsBounded(t *testing.T) {
	t.Parallel()
	p := &platter{ends: map[string]int64{}}
	s := openAt(t, Options{Dir: t.TempDir(), tick: noTick, keysLag: time.Hour, datasync: p.sync})
	defer closeStore(t, s)
	var keysSynced []uint64
	for base := range uint64(19) {
		p.after = func(name string) {
			if filepath.Ext(name) == ".mem" {
				keysSynced = append(keysSynced, base)
			}
		}
		must(t, do(t, s, put(1, base, 1, 1, 1<<20-1024)))
	}
	p.after = nil
	if want := []uint64{0, 9, 18}; !slices.Equal(keysSynced, want) {
		t.Errorf("keys were synced with blocks %v, want %v", keysSynced, want)
	}
}

// TestPowerCutAfterConfirm cuts the power after puts of all sizes, over several memtables and value
// files. Exactly the blocks that were stored and not deleted must be there.
func TestPowerCutAfterConfirm(t *testing.T) {
	t.Parallel()
	s, p := openOnPlatter(t, t.TempDir())
	r := testwait.Rand(t)
	var want []uint64
	for base := range uint64(60) {
		op := sizedOp(1, base, testawkward.New(r).SizeOr([]int{100, 400, 1024, 5000, 100 << 10}[r.IntN(5)], s.opt.Inline, maxRedo))
		if base >= 51 { // the value file changes while no keys are synced
			op = put(1, base, 1, 1, 2<<20)
		}
		must(t, do(t, s, op))
		if want = append(want, base); base < 51 && r.IntN(5) == 0 {
			must(t, do(t, s, &block.Op{Kind: block.OpDelete, Queue: 1, Remove: []block.Desc{op.Desc}}))
			want = want[:len(want)-1]
		}
		if base%25 == 20 {
			must(t, s.pad())
		}
		if base%6 == 5 {
			if got, _ := blocksAfterCut(t, p.cut(t, s.opt.Dir)); !slices.Equal(got, want) {
				t.Fatalf("blocks %v, want %v", got, want)
			}
		}
	}
}

// TestReplayLeavesDeleted has a compaction drop the blocks together with their tombstones.
func TestReplayLeavesDeleted(t *testing.T) {
	t.Parallel()
	s, p := openOnPlatter(t, t.TempDir())
	purge := &block.Op{Kind: block.OpDelete, Queue: 1}
	for base := range uint64(3) {
		op := put(1, base, 1, 1, 1024)
		must(t, do(t, s, op))
		purge.Remove = append(purge.Remove, op.Desc)
	}
	must(t, do(t, s, purge))
	must(t, s.pad())
	testwait.Until(t, "the compaction", func() bool {
		s.compactor.expect()
		version, _, err := s.trace(appendBlockKey(nil, 0, 1, purge.Remove[2]))
		return version == 0 && err == nil
	})
	if got, _ := blocksAfterCut(t, p.cut(t, s.opt.Dir)); len(got) > 0 {
		t.Errorf("blocks %v are back", got)
	}
}

// TestReplayKeepsTransactions: a block must not come back without the state that goes with it.
func TestReplayKeepsTransactions(t *testing.T) {
	t.Parallel()
	s, p := openOnPlatter(t, t.TempDir())
	must(t, do(t, s, put(1, 0, 1, 1, 1024)))
	op := put(1, 1, 1, 1, 1024)
	op.With = []*block.Op{{Kind: block.OpState, Queue: 1, Desc: block.Desc{Size: 1}, Records: []byte{1}}}
	p.watch(t, s.opt.Dir)
	must(t, do(t, s, op))
	p.rest(t, s.opt.Dir)
	for i, dir := range p.copies {
		if bases, states := blocksAfterCut(t, dir); len(bases) != 1+states || i == len(p.copies)-1 && states == 0 {
			t.Errorf("power cut %d: blocks %v and %d states", i, bases, states)
		}
	}
}

// TestAnchorOvertakesNoKey has the log of a new memtable reach the disk before any table does.
func TestAnchorOvertakesNoKey(t *testing.T) {
	t.Parallel()
	s, p := openOnPlatter(t, t.TempDir())
	for base := range uint64(3) {
		must(t, do(t, s, put(1, base, 1, 1, 1024)))
	}
	dir := p.cut(t, s.opt.Dir)
	p.after = func(string) { dir = p.cut(t, s.opt.Dir) }
	must(t, s.pad())
	p.after = nil
	must(t, do(t, s, put(1, 3, 1, 1, 16)))
	next, err := os.ReadFile(filepath.Join(s.opt.Dir, "00002.mem"))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "00002.mem"), next, filePerm))
	if bases, _ := blocksAfterCut(t, dir); len(bases) != 4 {
		t.Errorf("blocks %v", bases)
	}
}

// TestTornValuesAreNoDamage loses a page of a block that was written after the last sync of keys.
func TestTornValuesAreNoDamage(t *testing.T) {
	t.Parallel()
	s, p := openOnPlatter(t, t.TempDir())
	for base, size := range []int{1024, 20 << 10, 1024} {
		must(t, do(t, s, put(1, uint64(base), 1, 1, size)))
	}
	dir := p.cut(t, s.opt.Dir)
	f, err := os.OpenFile(filepath.Join(dir, "values", "000001.vlog"), os.O_WRONLY, 0)
	must(t, err)
	_, err = f.WriteAt(zeros[:4096], 8192)
	must(t, errors.Join(err, f.Close()))
	if bases, _ := blocksAfterCut(t, dir); !slices.Equal(bases, []uint64{0, 2}) {
		t.Errorf("blocks %v", bases)
	}
}

func TestSalvageResumesAtItsVersion(t *testing.T) {
	s := &Store{opt: Options{Dir: t.TempDir()}}
	var first, next damage
	for _, after := range []uint64{9, 7, 8} {
		must(t, s.beginSalvage(&first, after))
	}
	if must(t, s.resumeSalvage(&next)); !next.index || next.after != 7 {
		t.Errorf("the next start finds %+v", next)
	}
}

func TestPowerCutInReplay(t *testing.T) {
	t.Parallel()
	s, p := openOnPlatter(t, t.TempDir())
	for base := range uint64(4) {
		must(t, do(t, s, put(1, base, 1, 1, 1024)))
	}
	dir := p.cut(t, s.opt.Dir)
	p.watch(t, dir)
	again := openAt(t, Options{Dir: dir, tick: noTick, datasync: p.sync})
	p.rest(t, dir)
	closeStore(t, again)
	for i, dir := range p.copies {
		if bases, _ := blocksAfterCut(t, dir); len(bases) != 4 {
			t.Errorf("power cut %d: blocks %v", i, bases)
		}
	}
}
