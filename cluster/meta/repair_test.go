package meta

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

func noError(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func entries(from, to uint64, size int) (list []*raft.Log) {
	for i := from; i <= to; i++ {
		list = append(list, &raft.Log{Index: i, Term: 3, Type: raft.LogConfiguration, Data: bytes.Repeat([]byte{'x'}, size), AppendedAt: time.Now()})
	}
	return list
}

// rot changes every occurrence of old in a file, in place.
func rot(t *testing.T, path, old, new string) {
	t.Helper()
	content, err := os.ReadFile(path)
	f, err2 := os.OpenFile(path, os.O_WRONLY, 0)
	noError(t, err, err2)
	if !bytes.Contains(content, []byte(old)) {
		t.Fatalf("%s has no %q", path, old)
	}
	_, err = f.Write(bytes.ReplaceAll(content, []byte(old), []byte(new)))
	noError(t, err, f.Close())
}

// TestNoSilentDamage flips each bit near the start of each page, where the structure, the term and
// the vote are. The log is refused, or has what was written.
func TestNoSilentDamage(t *testing.T) {
	t.Parallel()
	path := logPath(t.TempDir())
	s, err := openLog(path, logContent{})
	noError(t, err)
	noError(t, s.StoreLogs(entries(1, 6, 900)), s.SetUint64([]byte("CurrentTerm"), 3), s.Set([]byte("LastVoteCand"), []byte("n2")), s.Close())
	want, err := checkFile(path)
	content, err2 := os.ReadFile(path)
	noError(t, err, err2)
	d, _ := readDigest(path)
	for at := range content[:len(bytes.TrimRight(content, "\x00"))] {
		for bit := 0; bit < 8 && at%os.Getpagesize() < 300; bit++ {
			if testing.Short() && bit != at%8 {
				continue
			}
			content[at] ^= 1 << bit
			var got logContent
			f, err := openBoltFile(bytes.NewReader(content), int64(len(content)))
			if err == nil && got.read(f, d) == nil && !reflect.DeepEqual(got, want) {
				t.Fatalf("bit %d of byte %d passes as %v, want %v", bit, at, got, want)
			}
			content[at] ^= 1 << bit
		}
	}
}

// TestLogOfBothReleases has this release and the store of earlier ones change one log in turns.
func TestLogOfBothReleases(t *testing.T) {
	t.Parallel()
	path, r := logPath(t.TempDir()), rand.New(rand.NewPCG(1, 2))
	first, last := uint64(1), uint64(0)
	for round := range 30 {
		c, err := checkFile(path)
		noError(t, err)
		if want := []indexRun{{first, last}}; round > 0 && !reflect.DeepEqual(c.runs, want) {
			t.Fatalf("round %d: entries %v, want %v", round, c.runs, want)
		}
		var s interface {
			raft.LogStore
			Close() error
		}
		if round%3 == 0 {
			s, err = raftboltdb.NewBoltStore(path)
		} else {
			s, err = openLog(path, c)
		}
		noError(t, err)
		noError(t, s.StoreLogs(entries(last+1, last+100, r.IntN(3000))))
		for _, i := range []uint64{first, max(last, 1)} {
			noError(t, s.GetLog(i, new(raft.Log)))
		}
		head, tail := r.Uint64N(45), r.Uint64N(45)
		noError(t, s.DeleteRange(first, first+head), s.DeleteRange(last+100-tail, last+100), s.Close())
		first, last = first+head+1, last+99-tail
	}
}

// TestScrubRepairs damages the files of a sole member that runs. A start would refuse them; the
// scrub writes them anew.
func TestScrubRepairs(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for name, damage := range map[string]func(t *testing.T, log, snapshot string){
		"entry":       func(t *testing.T, log, _ string) { rot(t, log, "later", "lager") },
		"vote":        func(t *testing.T, log, _ string) { rot(t, log, "LastVoteCandn1", "LastVoteCandn3") },
		"no log":      func(t *testing.T, log, _ string) { noError(t, os.Remove(log)) },
		"state":       func(t *testing.T, _, dir string) { rot(t, filepath.Join(dir, "state.bin"), "early", "earls") },
		"members":     func(t *testing.T, _, dir string) { rot(t, filepath.Join(dir, "meta.json"), `"n1"`, `"n3"`) },
		"no snapshot": func(t *testing.T, _, dir string) { noError(t, os.RemoveAll(dir)) },
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t.TempDir())
			g := open(t, o)
			propose(t, g, queue("early"))
			noError(t, g.raft.Snapshot().Error())
			propose(t, g, queue("later"))
			snapshot, err := g.snapshots.verify()
			noError(t, err)
			damage(t, logPath(o.Dir), filepath.Join(snapshotDir(o.Dir), snapshot.String()))
			if _, err := Empty(o.Dir); !errors.Is(err, ErrDamaged) {
				t.Errorf("a start finds %v, want damage", err)
			}
			g.scrub()
			if found, left := g.Damage(); found != 1 || left != nil {
				t.Fatalf("found %d times, left %v", found, left)
			}
			propose(t, g, queue("last"))
			closeGroup(t, g)
			if n := open(t, o).State().NumQueues(); n != 3 {
				t.Errorf("%d queues after a restart, want 3", n)
			}
		})
	}
}

// TestLostMemberElectsNobody loses one of the two copies of an entry. The member that lacks the
// entry gets no vote, not even after a restart.
func TestLostMemberElectsNobody(t *testing.T) {
	t.Parallel()
	onFakeTime(t, func(t *testing.T) {
		net := newClusterWith(t, 3, func(o *Options) { o.Peers = func() []string { return ids(3) } })
		net.stop("n3")
		propose(t, net.leader(), queue("committed"))
		net.close()
		dir := filepath.Join(net.root, "n2")
		noError(t, SetAside(dir))
		if _, err := Recover(Options{Dir: dir, NodeID: "n2"}); !errors.Is(err, ErrDamaged) {
			t.Fatalf("recovery from the member that has nothing: %v", err)
		}
		behind := net.start("n3", nil)
		for range 2 {
			net.stop("n2")
			net.start("n2", nil)
			var vote raft.RequestVoteResponse
			err := behind.opts.Transport.RequestVote("n2", "n2", &raft.RequestVoteRequest{Term: 100, LastLogTerm: 1, LastLogIndex: 1,
				RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n3"), Addr: []byte("n3")}}, &vote)
			if err == nil && vote.Granted {
				t.Fatal("the member that has lost its log votes")
			}
		}
		net.start("n1", nil)
		for _, g := range net.running() {
			testwait.Until(t, fmt.Sprint("the entry on ", g.opts.NodeID), func() bool {
				return g.Fenced() == nil && g.State().Queue("/", "committed") != nil
			})
		}
	})
}

// TestStoppedMemberMakesNoMajority has one of two voters meet an entry that it cannot apply.
func TestStoppedMemberMakesNoMajority(t *testing.T) {
	t.Parallel()
	onFakeTime(t, func(t *testing.T) {
		net := newCluster(t, 2)
		lead, follower := net.leader(), net.follower()
		follower.fsm.fail(ErrIncompatible)
		if err := lead.raft.Barrier(0).Error(); err == nil {
			t.Error("an entry was committed with the acknowledgement of the stopped member")
		}
	})
}

// TestTornCreation starts with what a power cut leaves of the first write to a log.
func TestTornCreation(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := logPath(dir)
	if err := errors.Join(os.WriteFile(path+".new", make([]byte, 5000), 0o600), ensureLog(path)); err != nil {
		t.Fatal(err)
	}
	if c, empty, err := checkDir(dir); err != nil || !empty || c.stable == nil {
		t.Errorf("got %+v, %v; want a complete log without entries", c, err)
	}
}
