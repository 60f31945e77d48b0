package meta

import (
	"bytes"
	"log/slog"
	"math"
	"os"
	"testing"

	"github.com/hashicorp/raft"
)

// TestLedger applies two logs that fork, and compares their hashes before and after a restart.
func TestLedger(t *testing.T) {
	t.Parallel()
	open := func(dir string, log *raft.InmemStore) *Group {
		l, err := openLedger(dir, log)
		noError(t, err)
		t.Cleanup(func() { _ = l.file.Close() })
		f := newFSM(slog.New(slog.DiscardHandler), nil)
		f.ledger = l
		return &Group{fsm: f}
	}
	apply := func(g *Group, log *raft.InmemStore, index uint64, vhost string) {
		entry := logEntry(t, index, PutVHost{VHost{Name: vhost}})
		entry.Term = 2
		noError(t, log.StoreLog(entry))
		g.fsm.Apply(entry)
	}
	dir, log, otherLog := t.TempDir(), raft.NewInmemStore(), raft.NewInmemStore()
	g, other := open(dir, log), open(t.TempDir(), otherLog)
	apply(g, log, 3, "both")
	apply(g, log, 4, "one")
	apply(other, otherLog, 3, "both")
	apply(other, otherLog, 6, "other") // entries 4 and 5 have no commands
	check := func(when string) {
		t.Helper()
		if a, b := g.Hash(3), other.Hash(3); a != b || a.Index != 3 {
			t.Errorf("%s: hashes %v and %v before the fork", when, a, b)
		}
		if a, b := g.Hash(math.MaxUint64), other.Hash(4); a.Index != 4 || b.Index != 4 || a.Hash == b.Hash {
			t.Errorf("%s: hashes %v and %v after the fork", when, a, b)
		}
	}
	check("running")
	g = open(dir, log)
	check("restarted")
	if h := open(dir, raft.NewInmemStore()).Hash(math.MaxUint64); h.Index != 0 {
		t.Errorf("a member without a log has %v", h)
	}
	file, err := os.ReadFile(ledgerPath(dir))
	noError(t, err)
	file[slotOf(3)+9] ^= 1
	noError(t, os.WriteFile(ledgerPath(dir), file, 0o600))
	if h := g.Hash(3); h.Index != 0 {
		t.Errorf("a damaged slot gives %v", h)
	}
}

// TestHashIsStable pins the hash, which nodes of different releases compare. If it must change,
// change HashVersion too.
func TestHashIsStable(t *testing.T) {
	t.Parallel()
	f := newFSM(slog.New(slog.DiscardHandler), nil)
	for _, o := range f.Apply(logEntry(t, 1, PutVHost{VHost{Name: "/"}}, PutUser{User{Name: "u", Tags: []string{"t"}}},
		StartNode{Node: "n"}, DeclareQueue{Queue{VHost: "/", Name: "q", Durable: true, Leader: "n"}},
		Bind{Binding{VHost: "/", Source: "amq.direct", Destination: "q", DestinationKind: ToQueue, RoutingKey: "k"}})).([]outcome) {
		noError(t, o.err)
	}
	restored, err := readSnapshot(bytes.NewReader(snapshotBytes(t, f.state.Load())), CommandVersion)
	noError(t, err)
	for _, s := range []*State{f.state.Load(), restored} {
		if got := s.fullHash(); HashVersion != 1 || got != 0x3fda811e56c7f770 {
			t.Errorf("hash of version %d is %#x", HashVersion, got)
		}
	}
}
