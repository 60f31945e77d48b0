package store

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/folder"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// platter knows how much of the log files is durable, and so what a power cut may leave of a store.
// Log files only grow.
type platter struct {
	mu     sync.Mutex
	ends   map[string]int64  // by name
	mark   []byte            // the sync mark, as it was last synced
	copies []string          // what power cuts have left
	seen   map[string]uint32 // the digest of each copy
	before func(name string)
	after  func(name string)
}

// writeBack plays the kernel, which may write back any dirty page of any file at any time. It
// reports whether an unsynced sector of a file with the extension ext has reached the disk.
type writeBack func(ext string) bool

func nothing(string) bool { return false }

func only(ext string) writeBack { return func(e string) bool { return e == ext } }

// mostSectors writes back seven sectors of eight.
func mostSectors(seed uint64) writeBack {
	r := rand.New(rand.NewPCG(seed, 0))
	return func(string) bool { return r.IntN(8) > 0 }
}

const sectorLen = 512

// sync is Options.datasync.
func (p *platter) sync(f *os.File) error {
	name := filepath.Base(f.Name())
	p.mu.Lock()
	before, after := p.before, p.after
	p.mu.Unlock()
	if before != nil {
		before(name)
	}
	err := withFile(f.Name(), func(b []byte) error {
		end, _ := scanLog(b, func(logEntry) {})
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.ends[name] = int64(end); name == syncedName {
			p.mark = slices.Clone(b)
		}
		return nil
	})
	if fi, gone := f.Stat(); err != nil && gone == nil && fi.Size() == 0 { // Badger has just deleted it: a table has everything
		err = nil
	}
	if after != nil {
		after(name)
	}
	return errors.Join(err, durable.SyncData(f))
}

// cut is cutAfter for a kernel that has written back nothing by itself.
func (p *platter) cut(t *testing.T, dir string) string { return p.cutAfter(t, dir, nothing) }

// cutAfter copies the store in dir to another directory as it is after a power cut: of the log
// files and the sync mark what was synced or written back, of the tables and the MANIFEST
// everything, since Badger syncs them. It begins again if Badger changes those meanwhile.
func (p *platter) cutAfter(t *testing.T, dir string, written writeBack) (to string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	deadline := time.Now().Add(testwait.Patience)
	for {
		to = t.TempDir()
		before := tree(dir)
		err := p.copy(dir, to, written)
		if err == nil && tree(dir) == before {
			return to
		}
		if time.Now().After(deadline) {
			t.Errorf("the store cannot be copied: %v", err)
			return to
		}
	}
}

// tree describes the tables and the MANIFEST.
func tree(dir string) (text string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if fi, err := e.Info(); err == nil && !e.IsDir() && filepath.Ext(e.Name()) != ".mem" {
			text += fmt.Sprintln(e.Name(), fi.Size())
		}
	}
	return text
}

func (p *platter) copy(dir, to string, written writeBack) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		name := filepath.Join(to, rel)
		if e.IsDir() {
			return os.MkdirAll(name, 0o750)
		}
		fi, err := e.Info()
		if err != nil {
			return err
		}
		err = withFile(path, func(b []byte) error {
			switch ext := filepath.Ext(path); {
			case ext == ".mem" || ext == ".vlog":
				b = slices.Clone(b)
				for at := max(p.ends[e.Name()], logHeaderLen); at < int64(len(b)); at = roundUp(at+1, sectorLen) {
					if !written(ext) {
						clear(b[at:min(roundUp(at+1, sectorLen), int64(len(b)))])
					}
				}
				b = bytes.TrimRight(b, "\x00")
			case e.Name() == syncedName && p.mark != nil && !written(ext):
				b = p.mark
			}
			return os.WriteFile(name, b, 0o640)
		})
		if err != nil || fi.Size() == 0 {
			return err
		}
		return os.Truncate(name, fi.Size())
	})
}

// replacements are ops that take two records of a queue away, which were synced long before, and
// put something in their place: in the same queue, or in the next one and perhaps the one after
// that.
var replacements = []struct {
	kind    string
	replace func(t *testing.T, s *Store, queue uint64, old []*block.Op)
}{
	{"merge", func(t *testing.T, s *Store, queue uint64, old []*block.Op) {
		op := put(queue, 0, 2, 2, 500)
		op.Kind, op.Remove = block.OpReplace, []block.Desc{old[0].Desc, old[1].Desc}
		must(t, do(t, s, op))
	}},
	{"dead letters", func(t *testing.T, s *Store, queue uint64, old []*block.Op) {
		op := put(queue+1, 0, 2, 2, 500)
		for _, o := range old {
			op.With = append(op.With, &block.Op{Kind: block.OpGone, Queue: queue, Desc: o.Desc, Gone: []uint64{1}})
		}
		must(t, do(t, s, op))
	}},
	{"move within the value log", func(t *testing.T, s *Store, queue uint64, old []*block.Op) {
		var live []moved
		for _, o := range old {
			key := appendBlockKey(nil, 0, queue, o.Desc)
			version, err := s.versionOf(key)
			must(t, err)
			live = append(live, moved{key: key, version: version})
		}
		_, err := s.moveEntries(live)
		must(t, err)
	}},
	{"dead letters for two queues", func(t *testing.T, s *Store, queue uint64, old []*block.Op) {
		must(t, do(t, s, put(queue+1, 0, 2, 2, 500)))
		must(t, do(t, s, put(queue+2, 0, 2, 2, 500)))
		must(t, do(t, s, &block.Op{Kind: block.OpDelete, Queue: queue, Remove: []block.Desc{old[0].Desc, old[1].Desc}}))
	}},
}

// queueOf returns the queue for the kind of replacement with this index.
func queueOf(kind int) uint64 { return uint64(10 * (kind + 1)) }

// TestPowerCut cuts the power at each point at which something becomes durable, in every mode:
// messages that were synced long before must be there, or what took their place.
func TestPowerCut(t *testing.T) {
	t.Parallel()
	for _, mode := range []SyncMode{SyncAlways, SyncInterval, SyncOS} {
		t.Run(string(mode), func(t *testing.T) {
			t.Parallel()
			p := &platter{ends: map[string]int64{}}
			opt := Options{Dir: t.TempDir(), Sync: mode, Interval: time.Minute, MemTable: 512 << 10, tick: noTick, datasync: p.sync}
			s := openAt(t, opt)
			old := make([][]*block.Op, len(replacements))
			for i := range replacements {
				old[i] = []*block.Op{put(queueOf(i), 0, 1, 1, 500), put(queueOf(i), 1, 1, 1, 500)}
				for _, op := range old[i] {
					must(t, do(t, s, op))
				}
			}
			must(t, s.forceSync())

			p.watch(t, opt.Dir)
			for i, r := range replacements {
				r.replace(t, s, queueOf(i), old[i])
			}
			p.rest(t, opt.Dir)
			p.check(t, "in the commits")

			killed, ends := copyDir(t, opt.Dir), maps.Clone(p.ends)
			if p.copies = nil; mode != SyncAlways { // which syncs each commit
				p.watch(t, opt.Dir)
			}
			fillMemtable(t, s)
			p.rest(t, opt.Dir)
			p.check(t, "when a memtable was flushed")

			p.watch(t, opt.Dir)
			must(t, s.forceSync())
			p.rest(t, opt.Dir)
			p.check(t, "when everything was synced")
			closeStore(t, s)

			p.ends = ends
			p.watch(t, killed)
			opt.Dir = killed
			s = openAt(t, opt)
			p.rest(t, killed)
			closeStore(t, s)
			p.check(t, "in the start after the process was killed")
		})
	}
}

// watch has the power cut before each sync of a log of the store in dir. The state after a sync is
// one of those before the next.
func (p *platter) watch(t *testing.T, dir string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.copies = nil
	p.before = func(name string) {
		if name != syncedName {
			p.cutAllWays(t, dir)
		}
	}
}

// rest ends watch, with more power cuts. The last copy has only what was synced.
func (p *platter) rest(t *testing.T, dir string) {
	p.mu.Lock()
	p.before = nil
	p.mu.Unlock()
	p.cutAllWays(t, dir)
}

// cutAllWays adds to copies the power cuts after different kinds of write-back, unless an earlier
// one has left the same.
func (p *platter) cutAllWays(t *testing.T, dir string) {
	flushed(dir)
	p.mu.Lock()
	seed := uint64(len(p.copies))
	p.mu.Unlock()
	for _, written := range []writeBack{only(".mem"), only(".vlog"), mostSectors(seed), nothing} {
		to := p.cutAfter(t, dir, written)
		sum := digest(t, to)
		p.mu.Lock()
		if p.seen == nil {
			p.seen = map[string]uint32{}
		}
		p.seen[to] = sum
		p.copies = append(slices.DeleteFunc(p.copies, func(other string) bool { return p.seen[other] == sum }), to)
		p.mu.Unlock()
	}
}

// digest returns a checksum of the logs of the store in dir.
func digest(t *testing.T, dir string) (sum uint32) {
	for _, name := range slices.Concat(files(t, dir, "*.mem"), files(t, dir, "values/*.vlog")) {
		must(t, withFile(name, func(b []byte) error {
			sum = crc32.Update(sum, crc32.IEEETable, b)
			return nil
		}))
	}
	return sum
}

// flushed waits a moment for Badger to make tables of full memtables. There may be none, or no
// Badger yet.
func flushed(dir string) bool {
	for range 100 {
		if names, _ := folder.Match(dir, "*.mem"); len(names) == 1 {
			return true
		}
		time.Sleep(time.Millisecond)
	}
	return false
}

// fillMemtable lets small blocks come in until Badger has made a table of the memtable that is in
// use now.
func fillMemtable(t *testing.T, s *Store) {
	names, err := folder.Match(s.opt.Dir, "*.mem")
	must(t, err)
	slices.SortFunc(names, byAge)
	base := uint64(0)
	testwait.Until(t, "the memtable was not flushed", func() bool {
		w := &countdown{t: t}
		for range 100 {
			op := put(1, base, 1, 1, 300)
			op.Owner = w
			base++
			w.Add(1)
			s.Submit(op)
		}
		w.Wait()
		_, err := os.Stat(names[len(names)-1])
		return errors.Is(err, fs.ErrNotExist)
	})
}

// check opens what the power cuts have left and looks for the two records of each kind of
// replacement.
func (p *platter) check(t *testing.T, when string) {
	t.Helper()
	for i, dir := range p.copies {
		s := openAfterCut(t, dir)
		records := map[uint64]int{}
		for queue, r := range s.Recovered() {
			for _, d := range r.Blocks {
				if _, err := s.Load(queue, d); err == nil && len(r.Gone[d.Base]) == 0 {
					records[queue] += int(d.Count)
				}
			}
		}
		for k, r := range replacements {
			if q := queueOf(k); records[q] < 2 && records[q+1] < 2 {
				t.Errorf("%s, power cut %d of %d: %s: %d records are left and %d took their place, want 2", when, i+1, len(p.copies), r.kind,
					records[q], records[q+1])
			}
		}
		if st := s.Stats(); s.stats.damaged.Load() > 0 || st.Corrupt > 0 {
			t.Errorf("%s, power cut %d of %d is reported as damage: %v", when, i+1, len(p.copies), st.LastError)
		}
		closeStore(t, s)
	}
}

// openAfterCut opens what a power cut has left, which need not survive another.
func openAfterCut(t *testing.T, dir string) *Store {
	return openAt(t, Options{Dir: dir, MemTable: 512 << 10, Logger: slog.New(slog.DiscardHandler),
		datasync: func(*os.File) error { return nil }})
}

// TestPowerCutKeepsOrder writes blocks, each with a state that counts them, and syncs none. A power
// cut may take the last ones, but the count must be right: a queue refuses the repetition of a
// message that such a state knows.
func TestPowerCutKeepsOrder(t *testing.T) {
	t.Parallel()
	p := &platter{ends: map[string]int64{}}
	s := openAt(t, Options{Dir: t.TempDir(), Sync: SyncOS, tick: noTick, datasync: p.sync})
	defer closeStore(t, s)
	for base := range uint64(16) {
		op, count := put(1, base, 1, 1, []int{16, 600}[base%2]), bytes.Repeat([]byte{byte(base + 1)}, 300)
		op.With = []*block.Op{{Kind: block.OpState, Queue: 1, Desc: block.Desc{Size: 300}, Records: count}}
		if must(t, do(t, s, op)); base == 0 {
			must(t, s.forceSync())
		}
	}
	for seed := range uint64(8) {
		most, whole := mostSectors(seed), []string{".mem", ".vlog"}[seed%2]
		after := openAfterCut(t, p.cutAfter(t, s.opt.Dir, func(ext string) bool { return ext == whole || most(ext) }))
		r := after.Recovered()[1]
		for _, d := range r.Blocks {
			_, err := after.Load(1, d)
			must(t, err)
		}
		if len(r.States) != 1 || int(r.States[0].Value[0]) != len(r.Blocks) {
			t.Errorf("seed %d: %d blocks, and the states %v", seed, len(r.Blocks), r.States)
		}
		closeStore(t, after)
	}
}

// TestDamageIsNoTornWrite damages a synced value. That must cost only its block, and be reported,
// both if it was the last before a kill and if a power cut has left the sync mark behind.
func TestDamageIsNoTornWrite(t *testing.T) {
	t.Parallel()
	s, p := openOnPlatter(t, t.TempDir())
	must(t, do(t, s, put(1, 0, 1, 1, 16)))
	victim := put(1, 1, 1, 1, 1024)
	must(t, do(t, s, victim))
	killed := copyDir(t, s.opt.Dir)
	must(t, do(t, s, put(1, 2, 1, 1, 16)))
	for dir, want := range map[string]int{killed: 2, p.cut(t, s.opt.Dir): 3} {
		must(t, overwrite(files(t, dir, "values/*.vlog")[0], 512, zeros[:512]))
		after := openAfterCut(t, dir)
		if _, err := after.Load(1, victim.Desc); len(after.Recovered()[1].Blocks) != want || !errors.Is(err, block.ErrCorrupt) {
			t.Errorf("blocks %v, want %d; loading the damaged one: %v", after.Recovered()[1].Blocks, want, err)
		}
		closeStore(t, after)
	}
}

// TestPowerCutWhileMoving cuts the power after each step in which live blocks are moved out of
// files that are mostly garbage, while nobody waits for a sync.
func TestPowerCutWhileMoving(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	p := &platter{ends: map[string]int64{}}
	opt := Options{Dir: t.TempDir(), MinFree: 32 << 20, MaxCommit: 1 << 20, ValueFile: 16 << 20, Slack: 1 << 20, tick: noTick,
		datasync: p.sync}
	s := openAt(t, opt)
	defer closeStore(t, s)
	var live []*block.Op
	del := &block.Op{Kind: block.OpDelete, Queue: 1, Lazy: true}
	w := &countdown{t: t}
	for i := range uint64(1600) {
		op := put(1, i, 1, 1, 31<<10)
		if op.Owner = w; i%8 == 0 {
			live = append(live, op)
		} else {
			del.Remove = append(del.Remove, op.Desc)
		}
		w.Add(1)
		s.Submit(op)
	}
	w.Wait()
	must(t, do(t, s, del))
	r := reclaim{s: s}
	testwait.Within(t, time.Minute, "the garbage is still there", func() bool {
		r.padded = time.Time{}
		must(t, r.step())
		if r.mover.last != "" {
			must(t, s.pad()) // as deletions would do it
			flushed(opt.Dir)
			if lost := lostOf(t, p.cut(t, opt.Dir), live); lost > 0 {
				t.Fatalf("%d of %d blocks are lost", lost, len(live))
			}
		}
		u, err := s.diskUse()
		must(t, err)
		return u.values < 30<<20
	})
}

// lostOf returns how many of the blocks the store in dir does not have.
func lostOf(t *testing.T, dir string, blocks []*block.Op) (lost int) {
	s := openAt(t, Options{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
	defer closeStore(t, s)
	for _, op := range blocks {
		if got, err := s.Load(op.Queue, op.Desc); err != nil || string(got) != content(op) {
			lost++
		}
	}
	return lost
}
