package store

import (
	"bytes"
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func yes() bool { return true }

// noTick is longer than an hour, because ticks are aligned with the clock.
const noTick = 40_000 * time.Hour

// leanOptions leave the janitor's jobs to the test, see tidy.
func leanOptions(dir string) Options {
	return Options{Dir: dir, Lean: yes, Redo: yes, MemTable: 512 << 10, ValueFile: 16 << 20, tick: noTick, keysLag: time.Hour,
		LazyInterval: time.Millisecond, Logger: slog.New(slog.DiscardHandler)}
}

// tidy thins all sparse blocks, and frees all unused bodies.
func tidy(s *Store) error {
	t := thinner{s: s}
	for range 2 * thinEvery {
		if err := t.step(); err != nil {
			return err
		}
	}
	return s.sweepBodies()
}

// noise returns size bytes that depend on the seed.
func noise(seed byte, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

// copies makes an OpPut of messages that were routed to several queues.
func copies(queue, base uint64, bodies ...[]byte) *block.Op {
	var b block.Block
	for _, body := range bodies {
		r := block.Record{Flags: block.Persistent, Arrived: int64(queue), Properties: []byte{0, 0}, Body: body}
		r.MarkCopies(2)
		b.Append(&r)
	}
	n := uint32(b.Count)
	return &block.Op{Queue: queue, Records: b.Records, Tail: b.Tail,
		Desc: block.Desc{Base: base, Count: n, Persistent: n, Size: uint32(b.Size()), Bodies: uint32(b.Bodies)}}
}

func removal(op *block.Op) *block.Op {
	return &block.Op{Kind: block.OpDelete, Queue: op.Queue, Remove: []block.Desc{op.Desc}, Lazy: true}
}

func settlement(op *block.Op, bits ...uint64) *block.Op {
	return &block.Op{Kind: block.OpGone, Queue: op.Queue, Desc: op.Desc, Gone: bits, Lazy: true}
}

// loads fails unless s has the records of op, apart from the settled ones.
func loads(s *Store, op *block.Op, settled block.Settled) error {
	got, err := s.Load(op.Queue, op.Desc)
	if err != nil {
		return err
	}
	want := slices.Concat(op.Records, op.Tail)
	settled.Blank(got)
	settled.Blank(want)
	if !bytes.Equal(got, want) {
		return errors.New("the loaded records differ")
	}
	return nil
}

func expectBodies(t *testing.T, s *Store, want int64) {
	t.Helper()
	must(t, tidy(s))
	if got := s.Stats().Bodies; got != want {
		t.Fatalf("%d bodies, want %d", got, want)
	}
}

// logged returns the bytes of all entries in the value log.
func logged(t *testing.T, dir string) (n int) {
	for _, name := range files(t, dir, "values/*.vlog") {
		must(t, withFile(name, func(b []byte) error {
			scanLog(b, func(e logEntry) { n += len(e.raw) })
			return nil
		}))
	}
	return n
}

func TestBodyIsStoredOnce(t *testing.T) {
	t.Parallel()
	for _, size := range []int{block.SharedBody, 100_000, partLen + 10} {
		opt, body := leanOptions(t.TempDir()), noise(1, size)
		opt.Redo = nil // only blocks and bodies are logged
		s := openAt(t, opt)
		ops := []*block.Op{copies(1, 0, body), copies(2, 7, body), copies(3, 9, body)}
		must(t, do(t, s, ops[0]))
		must(t, do(t, s, ops[1]))
		closeStore(t, s)
		s = openAt(t, opt)
		must(t, do(t, s, ops[2]))
		if n := logged(t, opt.Dir); n > size+len(ops)*400 {
			t.Errorf("three copies of %d bytes take %d", size, n)
		}
		for _, op := range slices.Backward(ops) {
			must(t, loads(s, op, nil))
			must(t, do(t, s, removal(op)))
			must(t, do(t, s, removal(op))) // as after a replay of a Raft log
			must(t, s.await(opFree))       // before the count of the start
		}
		expectBodies(t, s, 0)
		if live := s.Stats().Live; live != 0 {
			t.Errorf("%d bytes are live in an empty store", live)
		}
		closeStore(t, s)
	}
}

func TestSharingKeepsToItsMemory(t *testing.T) {
	t.Parallel()
	opt := leanOptions(t.TempDir())
	opt.ReferenceBytes = 3 * (bodyCost + blockCost + useCost)
	s := openAt(t, opt)
	for range 2 { // deletions give the memory back
		var ops []*block.Op
		for i := range byte(10) {
			ops = append(ops, copies(1, uint64(i), noise(i, block.SharedBody)))
		}
		ops = append(ops, copies(1, 10, noise(10, alwaysShared)))
		for _, op := range ops {
			must(t, do(t, s, op))
		}
		expectBodies(t, s, 3+1)
		for _, op := range ops {
			must(t, loads(s, op, nil))
			must(t, do(t, s, removal(op)))
		}
		expectBodies(t, s, 0)
	}
	closeStore(t, s)
}

func TestUnreadBlockKeepsItsBody(t *testing.T) {
	t.Parallel()
	opt, op := leanOptions(t.TempDir()), copies(1, 0, noise(1, 5000))
	s := openAt(t, opt)
	must(t, do(t, s, op))
	closeStore(t, s)
	s = openAt(t, opt)
	defer closeStore(t, s)
	mend := diskread.Inject(s.values, func(diskread.Read) bool { return true })
	if err := s.sweepBodies(); !diskread.Failed(err) {
		t.Errorf("the sweep of an unreadable store: %v", err)
	}
	mend()
	expectBodies(t, s, 1)
	must(t, loads(s, op, nil))
}

// The janitor can read a value between its commit and the committer's report of it.
func TestCountOvertakesTheCommitter(t *testing.T) {
	var r references
	r.reset()
	r.foundBlock("block")
	id := newBodyID(1, 5000)
	r.count("block", []bodyID{id})
	r.apply([]keyChange{{key: id.key(), bytes: 5000}, {[]byte("block"), 300, []bodyID{id}}})
	if r.users[id] != 1 {
		t.Errorf("the body has %d users, want 1", r.users[id])
	}
}

func TestDamagedBodyIsReportedAndNotShared(t *testing.T) {
	t.Parallel()
	opt, body := leanOptions(t.TempDir()), noise(1, 20_000)
	s := openAt(t, opt)
	defer closeStore(t, s)
	must(t, do(t, s, copies(1, 0, body)))
	must(t, do(t, s, copies(2, 0, body)))
	must(t, overwrite(files(t, opt.Dir, "values/*.vlog")[0], 10_000, zeros[:64]))
	must(t, s.Scrub(t.Context()))
	if n := s.Stats().Corrupt; n != 2 {
		t.Errorf("the scrub found %d damaged blocks, want 2", n)
	}
	for queue := range uint64(2) { // as a member does that fetches its copy again
		repaired := copies(1+queue, 0, body)
		must(t, do(t, s, repaired))
		must(t, loads(s, repaired, nil))
	}
	expectBodies(t, s, 1)
}

func TestSalvageOfLeanBlocks(t *testing.T) {
	t.Parallel()
	opt, a, b := leanOptions(t.TempDir()), noise(1, 5000), noise(2, 5000)
	whole, thin := copies(1, 0, a, b), copies(2, 0, a, b)
	block.Settled{1}.Blank(thin.Records)
	s := openAt(t, opt)
	for _, op := range []*block.Op{whole, thin, settlement(thin, 1)} {
		must(t, do(t, s, op))
	}
	closeStore(t, s)
	for _, name := range files(t, opt.Dir, "*.sst") {
		must(t, os.Remove(name))
	}
	s = openAt(t, opt)
	defer closeStore(t, s)
	expectBodies(t, s, 2)
	must(t, loads(s, whole, nil))
	must(t, loads(s, thin, nil))
	if gone := s.Recovered()[2].Gone[0]; !slices.Equal(gone, []uint64{1}) {
		t.Errorf("the bitmap is %b, want only the blank", gone)
	}
}

func TestThinningYieldsToTheOwner(t *testing.T) {
	t.Parallel()
	s := openAt(t, leanOptions(t.TempDir()))
	defer closeStore(t, s)
	deleted, rewritten := put(1, 0, 2, 2, 1000), put(2, 0, 2, 2, 1000)
	late := &thinning{rawDelete: rawDelete{done: make(chan error, 1)}}
	for _, op := range []*block.Op{deleted, rewritten} {
		must(t, do(t, s, op))
		must(t, do(t, s, settlement(op, 1)))
		records := slices.Clone(op.Records)
		block.Settled{1}.Blank(records)
		late.blocks, late.records = append(late.blocks, s.sparse.byID[blockID{op.Queue, 0}]), append(late.records, records)
	}
	must(t, do(t, s, removal(deleted)))
	must(t, do(t, s, rewritten))
	s.Submit(&block.Op{Kind: opThin, Owner: late})
	must(t, <-late.done)
	must(t, loads(s, rewritten, nil))
	if !s.deleted(1, deleted.Desc) {
		t.Error("a deleted block is back")
	}
}

func TestBlocksAreThinnedAfterARestart(t *testing.T) {
	t.Parallel()
	opt, op := leanOptions(t.TempDir()), put(1, 0, 60, 60, 1000)
	s := openAt(t, opt)
	must(t, do(t, s, op))
	must(t, do(t, s, settlement(op, ^uint64(1<<7))))
	closeStore(t, s)
	for _, want := range []int64{1, 0} {
		s = openAt(t, opt)
		must(t, tidy(s))
		must(t, loads(s, op, block.Settled{^uint64(1 << 7)}))
		if st := s.Stats(); st.Thinned != want || st.Live > 1200 {
			t.Errorf("%d blocks were thinned, want %d, and one message takes %d bytes", st.Thinned, want, st.Live)
		}
		closeStore(t, s)
	}
}

// TestPowerCutWithLeanBlocks cuts the power after each step in the life of shared bodies, and before
// each sync. Confirmed blocks must be there, any block must be whole, and no body may leak for good.
func TestPowerCutWithLeanBlocks(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	p, opt := &platter{ends: map[string]int64{}}, leanOptions(t.TempDir())
	opt.datasync = p.sync
	s := openAt(t, opt)
	defer closeStore(t, s)
	a, b, c := noise(1, 5000), noise(2, 5000), noise(3, 5000)
	ops := []*block.Op{put(0, 0, 1, 1, 16), copies(1, 0, a, b), copies(2, 0, a, b), copies(3, 0, c), copies(4, 0, c), copies(5, 0, a)}
	ops[3].Desc.Spill = true
	must(t, do(t, s, ops[0]))
	confirmed := map[uint64]bool{}
	for _, step := range []*block.Op{ops[1], ops[2], ops[3], ops[4], removal(ops[1]), settlement(ops[2], 1), ops[5]} {
		if step.Kind == block.OpDelete {
			delete(confirmed, step.Queue)
		}
		p.watch(t, opt.Dir)
		must(t, do(t, s, step))
		must(t, tidy(s))
		p.rest(t, opt.Dir)
		for i, dir := range p.copies {
			if i == len(p.copies)-1 && step.Kind == block.OpPut {
				confirmed[step.Queue] = !step.Desc.Spill
			}
			checkLeanCut(t, dir, ops, confirmed)
		}
	}
	if n := s.Stats().Thinned; n != 1 {
		t.Errorf("%d blocks were thinned, want 1", n)
	}
}

func checkLeanCut(t *testing.T, dir string, ops []*block.Op, confirmed map[uint64]bool) {
	opt := leanOptions(dir)
	opt.datasync = func(*os.File) error { return nil }
	s := openAt(t, opt)
	defer closeStore(t, s)
	must(t, tidy(s))
	for _, op := range ops {
		if r := s.Recovered()[op.Queue]; r != nil {
			must(t, loads(s, op, r.Gone[0]))
			must(t, do(t, s, removal(op)))
			must(t, tidy(s))
		} else if confirmed[op.Queue] {
			t.Errorf("queue %d has lost its block", op.Queue)
		}
	}
	expectBodies(t, s, 0)
	if st := s.Stats(); st.Damaged+st.Corrupt > 0 {
		t.Errorf("a power cut is reported as damage: %s", st.LastError)
	}
}

// The newer key of a moved value is lost with its table, and the older one points to a reclaimed file.
func TestSalvageOfAMovedBody(t *testing.T) {
	t.Parallel()
	opt, op := leanOptions(t.TempDir()), copies(1, 0, noise(1, 5000))
	s := openAt(t, opt)
	must(t, do(t, s, op))
	closeStore(t, s)
	oldTables, oldValues := files(t, opt.Dir, "*.sst"), files(t, opt.Dir, "values/*.vlog")[0]
	s = openAt(t, opt)
	vacated, err := s.vacate(oldValues)
	if !vacated {
		t.Fatalf("the file is not vacated: %v", err)
	}
	closeStore(t, s)
	for _, name := range files(t, opt.Dir, "*.sst") {
		if !slices.Contains(oldTables, name) {
			must(t, os.Remove(name))
		}
	}
	s = openAt(t, opt)
	defer closeStore(t, s)
	expectBodies(t, s, 1)
	must(t, loads(s, op, nil))
}

// A damaged table hides a key until the next start repairs it.
func TestHiddenBlockKeepsItsBody(t *testing.T) {
	t.Parallel()
	opt, op := leanOptions(t.TempDir()), copies(1, 0, noise(1, 5000))
	s := openAt(t, opt)
	must(t, do(t, s, op))
	must(t, do(t, s, removal(op)))
	closeStore(t, s)
	s = openAt(t, opt)
	defer closeStore(t, s)
	key := string(appendBlockKey(nil, 0, op.Queue, op.Desc)) // as if the start had still seen it
	s.refs.mu.Lock()
	s.refs.foundBlock(key)
	s.refs.mu.Unlock()
	s.janitor.uncounted = []uncounted{{key: key}}
	expectBodies(t, s, 1)
	must(t, do(t, s, removal(op)))
	expectBodies(t, s, 0)
}

func TestRecordsInUseAreNotThinned(t *testing.T) {
	t.Parallel()
	s := openAt(t, leanOptions(t.TempDir()))
	defer closeStore(t, s)
	op := put(1, 0, 2, 2, 1000)
	must(t, do(t, s, op))
	for want, inUse := range []bool{true, false} {
		gone := settlement(op, 1)
		gone.InUse = inUse
		must(t, do(t, s, gone))
		must(t, tidy(s))
		if n := s.Stats().Thinned; n != int64(want) {
			t.Errorf("in use: %t; %d blocks were thinned, want %d", inUse, n, want)
		}
	}
}
