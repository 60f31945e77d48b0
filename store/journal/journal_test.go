package journal_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/journal/disktest"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var must = testmust.Succeed

func open(t testing.TB, d journal.Disk) *journal.Journal {
	t.Helper()
	j, err := tryOpen(d)
	must(t, err)
	return j
}

// tryOpen opens a journal of small files, which remembers little.
func tryOpen(d journal.Disk) (*journal.Journal, error) {
	return journal.Open(journal.Options{Disk: d, FileSize: 8 << 10, Cache: 1 << 10, Logger: slog.New(slog.DiscardHandler)})
}

// tryOpenFor is tryOpen for an even seed, and opens a journal of growing files for an odd one.
func tryOpenFor(seed uint64, d journal.Disk) (*journal.Journal, error) {
	if seed%2 == 0 {
		return tryOpen(d)
	}
	return journal.Open(growing(d, 1<<10, 8<<10))
}

func openFor(t testing.TB, seed uint64, d journal.Disk) *journal.Journal {
	t.Helper()
	j, err := tryOpenFor(seed, d)
	must(t, err)
	return j
}

// model is what a log must have.
type model struct {
	first   uint64
	entries []raft.Log
	term    uint64
	vote    string // term and candidate
}

func (m *model) last() uint64 { return m.first + uint64(len(m.entries)) - 1 }

// step is something that is done to a log. apply does it to a model, parts of it if only n entries
// have been stored.
type step struct {
	name  string
	do    func(l *journal.Log) error
	size  int
	apply func(m model, n int) model
}

// next makes a random step.
func (m *model) next(r *rand.Rand) step {
	switch n := r.IntN(22); {
	case n >= 20:
		return step{"move", func(l *journal.Log) error {
			if err := l.Move(nil); !errors.Is(err, journal.ErrNotMoved) { // as after a deletion that is not written yet
				return err
			}
			return nil
		}, 0, func(m model, _ int) model { return m }}
	case n < 13:
		var list []*raft.Log
		count, least := 1+r.IntN(4), 0
		// Some batches fill several files. In an empty log, no older entry protects those.
		if r.IntN(60) == 0 || (len(m.entries) == 0 && r.IntN(2) == 0) {
			count, least = 7, 3000
		}
		if r.IntN(60) == 0 { // about as large as the cache
			count, least = 1, testawkward.New(r).Size(1<<10)
		}
		for i := range count {
			data := make([]byte, least+r.IntN(10)*r.IntN(60))
			for k := range data {
				data[k] = byte(r.IntN(4))
			}
			e := &raft.Log{Index: m.first + uint64(len(m.entries)+i), Term: m.term, Type: raft.LogType(r.IntN(2) * int(raft.LogConfiguration)), Data: data}
			if r.IntN(5) == 0 {
				e.Extensions, e.AppendedAt = []byte("ext"), time.Unix(1, 2)
			}
			list = append(list, e)
		}
		return step{"append", func(l *journal.Log) error { return l.StoreLogs(list) }, len(list), func(m model, n int) model {
			for _, e := range list[:n] {
				m.entries = append(m.entries[:len(m.entries):len(m.entries)], *e)
			}
			return m
		}}
	case n < 15 && len(m.entries) > 0: // a new leader overwrites the end
		from := m.first + uint64(r.IntN(len(m.entries)))
		last := m.last()
		keep := from
		if from == m.first {
			keep = math.MaxUint64
		}
		return step{"cut", func(l *journal.Log) error { l.Keep(keep); return l.DeleteRange(from, last) }, 1, func(m model, n int) model {
			if n > 0 {
				m.entries = m.entries[:from-m.first]
			}
			return m
		}}
	case n < 17 && len(m.entries) > 10:
		to := m.first + uint64(r.IntN(len(m.entries)-1))
		return step{"head", func(l *journal.Log) error { l.Keep(to + 1); return l.DeleteRange(1, to+5) }, 1, func(m model, n int) model {
			m.entries, m.first = m.entries[to+1-m.first:], to+1 // it may come back, see compare
			return m
		}}
	case n < 18:
		term := m.term + 1
		return step{"term", func(l *journal.Log) error { return l.SetUint64([]byte("CurrentTerm"), term) }, 1, func(m model, n int) model {
			if n > 0 {
				m.term = term
			}
			return m
		}}
	default:
		term, candidate := r.Uint64(), fmt.Sprint(r.Uint64())
		return step{"vote", func(l *journal.Log) error {
			return errors.Join(l.SetUint64([]byte("LastVoteTerm"), term), l.Set([]byte("LastVoteCand"), []byte(candidate)))
		}, 1, func(m model, n int) model {
			if n > 0 {
				m.vote = fmt.Sprint(term, candidate)
			}
			return m
		}}
	}
}

// compare returns how l differs from m. What was deleted at the beginning may be there.
func (m *model) compare(l *journal.Log) error {
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	if len(m.entries) > 0 && (first > m.first || last != m.last()) || len(m.entries) == 0 && last >= m.first {
		return fmt.Errorf("entries %d to %d, want %d to %d", first, last, m.first, m.last())
	}
	for _, want := range m.entries {
		var got raft.Log
		if err := l.GetLog(want.Index, &got); err != nil {
			return err
		}
		if got.Index != want.Index || got.Term != want.Term || got.Type != want.Type || !bytes.Equal(got.Data, want.Data) ||
			!bytes.Equal(got.Extensions, want.Extensions) || !got.AppendedAt.Equal(want.AppendedAt) {
			return fmt.Errorf("entry %+v, want %+v", got, want)
		}
		if n := len(want.Data); n > 1 {
			part := make([]byte, n/2)
			if err := l.ReadData(want.Index, uint32(n/3), part); err != nil || !bytes.Equal(part, want.Data[n/3:][:n/2]) {
				return fmt.Errorf("part of entry %d: %v, %v; want %v", want.Index, part, err, want.Data[n/3:][:n/2])
			}
		}
	}
	term, _ := l.GetUint64([]byte("CurrentTerm"))
	voteTerm, _ := l.GetUint64([]byte("LastVoteTerm"))
	candidate, _ := l.Get([]byte("LastVoteCand"))
	vote := ""
	if voteTerm != 0 || candidate != nil {
		vote = fmt.Sprint(voteTerm, string(candidate))
	}
	if term != m.term || vote != m.vote {
		return fmt.Errorf("term %d and vote %q, want %d and %q", term, vote, m.term, m.vote)
	}
	return nil
}

// TestModel does random things to several logs, with restarts, and compares them with a model.
func TestModel(t *testing.T) {
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, testwait.Seed()))
		restart := testawkward.New(r).Restarts()
		d := disktest.New()
		j := openFor(t, seed, d)
		models := []model{{first: 1}, {first: 1}, {first: 1}}
		for i := range 600 {
			g := r.IntN(len(models))
			s := models[g].next(r)
			if err := s.do(j.Log(uint64(g))); err != nil {
				t.Fatalf("seed %d, step %d, %s: %v", seed, i, s.name, err)
			}
			models[g] = s.apply(models[g], s.size)
			restarts := i < 100 && restart() // later ones have much to read
			if !restarts && r.IntN(50) > 0 {
				continue
			}
			if restarts || r.IntN(2) == 0 {
				must(t, j.Close())
				j = openFor(t, seed, d)
			}
			for g := range models {
				if err := models[g].compare(j.Log(uint64(g))); err != nil {
					t.Fatalf("seed %d, step %d, log %d: %v", seed, i, g, err)
				}
			}
		}
		must(t, j.Close())
		if names, _ := d.List(); len(names) > 60 {
			t.Errorf("seed %d: %d files are left", seed, len(names))
		}
	}
}

// No log refers to the files of a batch before all of it is written, and yet none may be reused.
func TestBatchBeyondOneFile(t *testing.T) {
	t.Parallel()
	for seed := range uint64(2) {
		d, want := disktest.New(), filled(1, 250)
		var batch []*raft.Log
		for i := range want.entries {
			batch = append(batch, &want.entries[i])
		}
		j := openFor(t, seed, d)
		must(t, j.Log(1).StoreLogs(batch))
		must(t, j.Close())
		j = openFor(t, seed, d)
		if err := want.compare(j.Log(1)); err != nil {
			t.Errorf("seed %d, after a restart: %v", seed, err)
		}
		must(t, j.Close())
	}
}

// TestPowerCut cuts the power before and after each write and sync, while several logs are in use:
// what was answered is there, and of what was under way only the beginning.
func TestPowerCut(t *testing.T) {
	type moment struct {
		disk   *disktest.Disk
		models [3]model
		steps  [3]step
	}
	for seed := range testwait.Size[uint64](2, 4) {
		d := disktest.New()
		j := openFor(t, seed, d)
		var now moment
		for g := range now.models {
			now.models[g].first = 1
			now.steps[g].apply = func(m model, _ int) model { return m }
		}
		lock := make(chan struct{}, 1)
		var cuts []moment
		r := rand.New(rand.NewPCG(seed, 1))
		d.OnChange(func() {
			lock <- struct{}{}
			defer func() { <-lock }()
			if r.IntN(2) == 0 {
				c := now
				c.disk = d.Cut(r)
				cuts = append(cuts, c)
			}
		})
		done := make(chan error)
		for g := range now.models {
			go func() {
				r := rand.New(rand.NewPCG(seed, uint64(g)+2))
				var err error
				for range 60 {
					lock <- struct{}{}
					s := now.models[g].next(r)
					now.steps[g] = s
					<-lock
					if err = s.do(j.Log(uint64(g))); err != nil {
						break
					}
					lock <- struct{}{}
					now.models[g] = s.apply(now.models[g], s.size)
					now.steps[g] = step{apply: func(m model, _ int) model { return m }}
					<-lock
				}
				done <- err
			}()
		}
		for range now.models {
			must(t, <-done)
		}
		d.OnChange(nil)
		must(t, j.Close())
		for i, c := range cuts {
			j, err := tryOpenFor(seed, c.disk)
			if err != nil {
				t.Fatalf("seed %d, power cut %d of %d: %v", seed, i, len(cuts), err)
			}
			if j.Loss() != journal.Unsure {
				t.Errorf("seed %d, power cut %d: the loss is %d, want Unsure", seed, i, j.Loss())
			}
			for g := range c.models {
				var errs error
				ok := false
				for n := range c.steps[g].size + 1 {
					m := c.steps[g].apply(c.models[g], n)
					err := m.compare(j.Log(uint64(g)))
					ok = ok || err == nil
					errs = errors.Join(errs, err)
				}
				if !ok {
					t.Errorf("seed %d, power cut %d of %d, log %d in step %q:\n%v", seed, i, len(cuts), g, c.steps[g].name, errs)
				}
			}
			// What comes now must survive, too.
			must(t, j.Log(9).Set([]byte("k"), []byte("v")))
			again, err := tryOpen(c.disk.Cut(r))
			must(t, err)
			if v, err := again.Log(9).Get([]byte("k")); string(v) != "v" {
				t.Errorf("seed %d, power cut %d: %q, %v after another one", seed, i, v, err)
			}
			must(t, again.Close())
			must(t, j.Close())
		}
	}
}

// fill stores n entries one by one.
func fill(t testing.TB, l *journal.Log, from, n uint64) {
	for i := from; i < from+n; i++ {
		must(t, l.StoreLog(&raft.Log{Index: i, Term: 1, Data: bytes.Repeat([]byte{byte(i)}, 100)}))
	}
}

// TestFailingDisk has syncs fail, and the kernel forget their pages. The write must wait, and be
// durable when it returns.
func TestFailingDisk(t *testing.T) {
	d := disktest.New()
	var failing atomic.Bool
	d.FailSync = func() error {
		if failing.Load() {
			return syscall.EIO
		}
		return nil
	}
	j := open(t, d)
	defer j.Close()
	fill(t, j.Log(1), 1, 3)
	failing.Store(true)
	stored := make(chan error, 1)
	go func() { stored <- j.Log(1).StoreLog(&raft.Log{Index: 4}) }()
	testwait.Until(t, "the failure is not reported", func() bool { return errors.Is(j.Trouble(), syscall.EIO) && j.Stalled() > 0 })
	if len(stored) > 0 {
		t.Fatalf("the write has returned %v", <-stored)
	}
	failing.Store(false)
	must(t, <-stored)
	must(t, j.Trouble())
	after := open(t, d.Cut(rand.New(rand.NewPCG(0, 0))))
	defer after.Close()
	if last, _ := after.Log(1).LastIndex(); last != 4 {
		t.Errorf("the last entry after a power cut is %d, want 4", last)
	}
	fill(t, j.Log(1), 5, 1)
}

// TestFailedSync has a sync fail while the node stops: nothing more is taken, until the journal is
// opened again.
func TestFailedSync(t *testing.T) {
	d := disktest.New()
	var failing atomic.Bool
	d.FailSync = func() error {
		if failing.Load() {
			return syscall.EIO
		}
		return nil
	}
	j := open(t, d)
	fill(t, j.Log(1), 1, 3)
	j.StopWaiting()
	failing.Store(true)
	if err := j.Log(1).StoreLog(&raft.Log{Index: 4}); !errors.Is(err, journal.ErrBroken) {
		t.Fatalf("the failed sync gives %v", err)
	}
	if err := j.Trouble(); !errors.Is(err, journal.ErrBroken) {
		t.Errorf("its trouble is %v", err)
	}
	failing.Store(false)
	if err := j.Log(2).Set([]byte("k"), nil); !errors.Is(err, journal.ErrBroken) {
		t.Fatalf("after the failed sync: %v", err)
	}
	// Raft ends the process if this fails.
	must(t, j.Log(1).SetUint64([]byte("CurrentTerm"), 7))
	if last, _ := j.Log(1).LastIndex(); last != 3 {
		t.Errorf("the last entry is %d, want 3", last)
	}
	if err := j.Close(); !errors.Is(err, journal.ErrBroken) {
		t.Errorf("closing: %v", err)
	}
	j = open(t, d) // the page cache has the fourth entry still
	last, _ := j.Log(1).LastIndex()
	must(t, j.Close())
	j = open(t, d.Cut(rand.New(rand.NewPCG(0, 0))))
	defer j.Close()
	if after, _ := j.Log(1).LastIndex(); after != last {
		t.Errorf("%d entries after the restart, %d after the power cut behind it", last, after)
	}
}

// TestFullDisk has no space for another file for a while: entries wait for it.
func TestFullDisk(t *testing.T) {
	d := disktest.New()
	var full atomic.Bool
	var refused atomic.Int32
	var j *journal.Journal
	trouble := make(chan error, 1)
	d.FailCreate = func() error {
		if full.Load() {
			if refused.Add(1) == 3 {
				trouble <- j.Trouble()
				full.Store(false)
			}
			return errors.New("no space left on device")
		}
		return nil
	}
	j = open(t, d)
	defer j.Close()
	full.Store(true)
	fill(t, j.Log(1), 1, 200)
	if refused.Load() < 3 {
		t.Fatalf("the disk was full for %d attempts, want 3", refused.Load())
	}
	if was, is := <-trouble, j.Trouble(); was == nil || is != nil {
		t.Errorf("trouble while the disk is full: %v, and afterwards: %v", was, is)
	}
}

// hangingDisk has files whose syncs wait.
type hangingDisk struct {
	journal.Disk
	answer chan struct{}
}

type hangingFile struct {
	journal.File
	answer chan struct{}
}

func (d hangingDisk) Create(name string, head []byte, size int64) (journal.File, error) {
	f, err := d.Disk.Create(name, head, size)
	return hangingFile{f, d.answer}, err
}

func (f hangingFile) Sync() error {
	<-f.answer
	return f.File.Sync()
}

// TestHangingDisk has a disk that answers nothing for a while, which others must hear of.
func TestHangingDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answer := make(chan struct{}, 1)
		answer <- struct{}{} // for the beginning of the journal
		j := open(t, hangingDisk{disktest.New(), answer})
		stored := make(chan error)
		go func() { stored <- j.Log(1).StoreLog(&raft.Log{Index: 1, Term: 1}) }()
		time.Sleep(time.Second)
		if err := j.Trouble(); err != nil {
			t.Errorf("after a second: %v", err)
		}
		time.Sleep(10 * time.Second)
		if j.Trouble() == nil {
			t.Error("no trouble with a disk that has not answered for 11 s")
		}
		close(answer)
		must(t, <-stored)
		if err := j.Trouble(); err != nil {
			t.Errorf("when it answers again: %v", err)
		}
		must(t, j.Close())
	})
}

// TestStoredWhileOthersAreDeleted stores entries while Raft deletes all before them.
func TestStoredWhileOthersAreDeleted(t *testing.T) {
	j := open(t, disktest.New())
	defer j.Close()
	l := j.Log(1)
	fill(t, l, 1, 1)
	for last := uint64(1); last < 3000; last++ {
		stored := make(chan error)
		go func() { stored <- l.StoreLog(&raft.Log{Index: last + 1, Term: 1}) }()
		l.Keep(last + 1)
		must(t, l.DeleteRange(1, last))
		must(t, <-stored)
		if is, _ := l.LastIndex(); is != last+1 {
			t.Fatalf("the last entry is %d, want %d", is, last+1)
		}
	}
}

// TestDir uses a real directory.
func TestDir(t *testing.T) {
	path := t.TempDir()
	for round := range uint64(3) {
		d, err := journal.Dir(path, 0)
		must(t, err)
		j := open(t, d)
		l := j.Log(7)
		if last, _ := l.LastIndex(); last != 100*round {
			t.Fatalf("round %d begins with %d entries", round, last)
		}
		fill(t, l, 100*round+1, 100)
		l.Keep(100 * round)
		must(t, l.DeleteRange(1, 100*round+50))
		must(t, j.Close())
		if names, _ := d.List(); len(names) > 7 {
			t.Errorf("round %d: %d files for %d bytes", round, len(names), l.Bytes())
		}
	}
}

// countingDisk counts the files that are created.
type countingDisk struct {
	journal.Disk
	created atomic.Int32
}

func (d *countingDisk) Create(name string, head []byte, size int64) (journal.File, error) {
	d.created.Add(1)
	return d.Disk.Create(name, head, size)
}

// TestFilesAreUsedAgain cuts a busy log by six files at a time. That needs no new files, and their
// room is given back when the log rests. The sleeps are on synctest's clock, and take no real time:
// those of a busy log are shorter than idleTime, the pause is one idleTime, and the rest has one
// for each file that may be given back.
func TestFilesAreUsedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &countingDisk{Disk: disktest.New()}
		j := open(t, d)
		defer j.Close()
		const perFile = 45 // entries
		l, next := j.Log(1), uint64(1)
		write := func(files uint64) {
			fill(t, l, next, files*perFile)
			next += files * perFile
			time.Sleep(3 * time.Second)
		}
		cycles := func(n int) {
			for range n {
				write(6)
				l.Keep(next - 1)
				must(t, l.DeleteRange(1, next-2))
			}
		}
		cycles(5)
		before := d.created.Load()
		cycles(20)
		if n := d.created.Load() - before; n > 1 {
			t.Errorf("%d new files for 120 that were written, want one at most", n)
		}
		write(2) // files become free when the next one is begun
		busy, _ := d.List()
		time.Sleep(10 * time.Second)
		if paused, _ := d.List(); len(paused) != len(busy)-1 {
			t.Errorf("%d files, and %d after a pause; want one less", len(busy), len(paused))
		}
		time.Sleep(time.Minute)
		if idle, _ := d.List(); len(idle) > 7 || len(busy) <= 8 {
			t.Errorf("%d files, and %d after a rest; want no more than 7 then: 4 in use, 2 free and the witness", len(busy), len(idle))
		}
	})
}

// TestFailedFileIsRemoved has a file that cannot be completed: it must not stay, or a disk that is
// nearly full gets fuller with each attempt.
func TestFailedFileIsRemoved(t *testing.T) {
	path := t.TempDir()
	d, err := journal.Dir(path, 0)
	must(t, err)
	must(t, os.MkdirAll(filepath.Join(path, "taken", "x"), 0o750)) // the file cannot have its name
	if _, err := d.Create("taken", []byte("head"), 100); err == nil {
		t.Fatal("a file took the place of a directory")
	}
	if entries, err := os.ReadDir(path); err != nil || len(entries) != 1 {
		t.Errorf("%v, %v; want the directory alone", entries, err)
	}
}

// TestSkipCommands reads a log as Raft does when it starts.
func TestSkipCommands(t *testing.T) {
	d := disktest.New()
	j := open(t, d)
	defer j.Close()
	l := j.Log(1)
	fill(t, l, 1, 20)
	must(t, l.StoreLog(&raft.Log{Index: 21, Type: raft.LogConfiguration, Data: []byte("members")}))
	fill(t, l, 22, 2)
	l.SkipCommands(5)
	var e raft.Log
	must(t, l.GetLog(23, &e))
	for round := range 2 {
		for i := uint64(5); i <= 23; i++ {
			must(t, l.GetLog(i, &e))
			if want := round == 1 || i == 21 || i == 23; e.Index != i || (len(e.Data) > 0) != want {
				t.Errorf("round %d: entry %d has index %d and %d bytes", round, i, e.Index, len(e.Data))
			}
		}
	}
	l.SkipCommands(23)
	if must(t, l.GetLog(23, &e)); e.Term == 0 {
		t.Error("the last entry has no term, if it is the only one to be read")
	}
}

func TestEmptyLog(t *testing.T) {
	j := open(t, disktest.New())
	defer j.Close()
	for _, index := range []uint64{0, 1} {
		if err := j.Log(1).GetLog(index, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("entry %d of a log that has none: %v, want %v", index, err, raft.ErrLogNotFound)
		}
	}
}

func TestDrop(t *testing.T) {
	d := disktest.New()
	j := open(t, d)
	fill(t, j.Log(1), 1, 3)
	fill(t, j.Log(2), 1, 3)
	must(t, j.Drop(1))
	must(t, j.Close())
	j = open(t, d)
	defer j.Close()
	if g := j.Groups(); len(g) != 1 || g[0] != 2 {
		t.Errorf("groups %v, want the second one", g)
	}
	if err := j.Log(2).StoreLog(&raft.Log{Index: 4, Data: make([]byte, 5000)}); !errors.Is(err, journal.ErrTooLarge) {
		t.Errorf("an entry as long as the file gives %v", err)
	}
}

// BenchmarkStore appends entries to several logs at once, in a real directory. It shows why the
// groups of a node share one journal: concurrent entries share a write and a sync.
func BenchmarkStore(b *testing.B) {
	for _, c := range []struct{ groups, size int }{{1, 1 << 10}, {1, 64 << 10}, {4, 1 << 10}, {16, 1 << 10}} {
		b.Run(strings.ReplaceAll(fmt.Sprintf("groups=%d/bytes=%d", c.groups, c.size), " ", ""), func(b *testing.B) {
			d, err := journal.Dir(b.TempDir(), 0)
			must(b, err)
			j, err := journal.Open(journal.Options{Disk: d})
			must(b, err)
			data := make([]byte, c.size)
			binary.LittleEndian.PutUint64(data, 1)
			b.SetBytes(int64(c.size))
			b.ReportAllocs()
			b.ResetTimer()
			done := make(chan error)
			for g := range c.groups {
				go func() {
					l := j.Log(uint64(g))
					var err error
					for i := g; i < b.N && err == nil; i += c.groups {
						index := uint64(i/c.groups + 1)
						err = l.StoreLog(&raft.Log{Index: index, Term: 1, Data: data})
						if index%256 == 0 {
							l.Keep(index - 128)
							err = errors.Join(err, l.DeleteRange(1, index))
						}
					}
					done <- err
				}()
			}
			for range c.groups {
				must(b, <-done)
			}
			b.StopTimer()
			b.ReportMetric(float64(j.Writes())/float64(b.N), "syncs/op")
			must(b, j.Close())
		})
	}
}
