package meta

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func openTailed(t *testing.T, path string) *logStore {
	t.Helper()
	c, err := checkFile(path)
	noError(t, err)
	s, err := openLog(path, c)
	noError(t, err)
	s.tail.allowed = func() bool { return true }
	return s
}

// killed returns the path of a copy of an open log.
func killed(t *testing.T, s *logStore) string {
	dir := t.TempDir()
	noError(t, os.CopyFS(dir, os.DirFS(filepath.Dir(s.path))))
	return logPath(dir)
}

func wantEntries(t *testing.T, s *logStore, want []*raft.Log) {
	t.Helper()
	first, err := s.FirstIndex()
	last, err2 := s.LastIndex()
	if noError(t, err, err2); first != want[0].Index || s.cut() != first-1 || last != want[len(want)-1].Index {
		t.Fatalf("entries %d to %d, want %d from %d", first, last, len(want), want[0].Index)
	}
	for _, w := range want {
		var l raft.Log
		if noError(t, s.GetLog(w.Index, &l)); entrySum(&l) != entrySum(w) || l.Extensions != nil {
			t.Fatalf("entry %d is not the one that was stored last", w.Index)
		}
	}
}

func TestTailAgainstModel(t *testing.T) {
	t.Parallel()
	s, r, want := openTailed(t, logPath(t.TempDir())), testwait.Rand(t), entries(1, 1, 10)
	noError(t, s.StoreLogs(want))
	for range 120 {
		wantEntries(t, s, want)
		first, last, some := want[0].Index, want[len(want)-1].Index, r.IntN(len(want))
		switch r.IntN(16) {
		case 0:
			noError(t, s.DeleteRange(first, want[some].Index-1))
			want = want[some:]
		case 1:
			noError(t, s.DeleteRange(want[some].Index+1, last))
			want = want[:some+1]
		case 2: // a crash in the middle of a fold
			noError(t, s.commitLogs(s.tail.list()))
			fallthrough
		case 3:
			path := killed(t, s)
			noError(t, s.verify(), s.Close())
			s = openTailed(t, path)
		case 4:
			noError(t, s.rewrite(first-1))
		default:
			size := testawkward.New(r).SizeOr([]int{0, 100, 100, 4000, 25_000}[r.IntN(5)], sectorLen, maxTailWrite/2)
			more := entries(last+1, last+1+r.Uint64N(3), size)
			noError(t, s.StoreLogs(more))
			want = append(want, more...)
		}
	}
	noError(t, s.Close())
	if c, err := checkFile(s.path); err != nil || len(c.entries) != len(want) || len(c.stable[tailKey]) > 0 {
		t.Errorf("the closed database has %d of %d entries, and the tail %x: %v", len(c.entries), len(want), c.stable[tailKey], err)
	}
}

func TestTailSavesCommits(t *testing.T) {
	t.Parallel()
	s, want := openTailed(t, logPath(t.TempDir())), entries(1, tailLen/tailPage+10, 200)
	before := s.txid
	for _, l := range want {
		noError(t, s.StoreLog(l))
	}
	if n := s.txid - before; n != 3 {
		t.Errorf("%d commits, want one for the first generation and two for a fold", n)
	}
	after := openTailed(t, killed(t, s))
	wantEntries(t, after, want)
	noError(t, s.Close(), after.Close())
}

func TestTailTellsTornFromDamaged(t *testing.T) {
	t.Parallel()
	s := openTailed(t, logPath(t.TempDir()))
	defer func() { noError(t, s.Close()) }()
	noError(t, s.StoreLogs(entries(1, 2, 10)), s.StoreLogs(entries(3, 3, 5000)))
	whole, err := os.ReadFile(tailPath(s.path))
	noError(t, err)
	for at := 0; at < s.tail.used; at += sectorLen {
		b := slices.Clone(whole)
		copy(b[at:], whole[tailLen-sectorLen:])
		got, err := parseTail(b, s.stable[tailKey])
		if torn := at >= tailPage; torn != (err == nil) || torn && len(got) != 2 {
			t.Errorf("without the sector at %d: %d entries, %v", at, len(got), err)
		}
	}
	path := killed(t, s)
	for name, content := range map[string][]byte{
		"changed":   bytes.Replace(whole, bytes.Repeat([]byte("x"), 20), bytes.Repeat([]byte("y"), 20), 1),
		"zeroed":    slices.Concat(whole[:tailPage], make([]byte, tailLen-tailPage)),
		"truncated": whole[:tailPage],
		"missing":   nil,
	} {
		if noError(t, os.WriteFile(tailPath(path), content, 0o600)); content == nil {
			noError(t, os.Remove(tailPath(path)))
		}
		if _, err := checkFile(path); !errors.Is(err, ErrDamaged) {
			t.Errorf("a %s tail passes with %v", name, err)
		}
	}
}

func TestTailWaitsForUpgrade(t *testing.T) {
	t.Parallel()
	o := testOptions(t.TempDir())
	g := open(t, o)
	propose(t, g, StartNode{Node: "n1"})
	for range tailAfter {
		propose(t, g, queue("early"))
	}
	closing := propose(t, g, SetBehaviour{Release: NewestRelease}).Index
	testwait.Until(t, "a snapshot", g.db.tail.allowed)
	propose(t, g, queue("later"))
	if first := g.db.tail.first(); first != closing+1 {
		t.Fatalf("the tail begins with entry %d, want the one after %d", first, closing)
	}
	rot(t, tailPath(logPath(o.Dir)), "later", "lager")
	g.scrub()
	if found, left := g.Damage(); found != 1 || left != nil {
		t.Fatalf("damage found %d times, left %v", found, left)
	}
	propose(t, g, queue("last"))
	o.Dir = filepath.Dir(killed(t, g.db))
	older := o
	older.Version = uint32(Release04)
	if _, err := Open(older); !errors.Is(err, ErrIncompatible) {
		t.Fatalf("an older release starts with %v", err)
	}
	if n := open(t, o).State().NumQueues(); n != 3 {
		t.Errorf("%d queues after a crash, want 3", n)
	}
}
