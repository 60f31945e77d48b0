package raftfork

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func entry(index, term uint64, data string) *raft.Log {
	return &raft.Log{Index: index, Term: term, Data: []byte(data)}
}

// member returns the guard of a member in term 3 that has applied all but the last of its entries.
func member(t *testing.T, entries ...*raft.Log) *Guard {
	log := raft.NewInmemStore()
	if err := errors.Join(log.StoreLogs(entries), log.SetUint64([]byte("CurrentTerm"), 3)); err != nil {
		t.Fatal(err)
	}
	config := raft.DefaultConfig()
	config.LocalID, config.LogLevel = "member", "off"
	_, transport := raft.NewInmemTransport("member")
	r, err := raft.NewRaft(config, &raft.MockFSM{}, log, log, raft.NewInmemSnapshotStore(), transport)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Shutdown().Error() })
	applied := entries[len(entries)-2]
	g := New(Options{Log: log, Applied: func() Position { return Position{applied.Index, applied.Term} }, Timeout: time.Second,
		Logger: slog.New(slog.DiscardHandler)})
	g.Start(r)
	return g
}

func follower(t *testing.T) *Guard {
	return member(t, entry(1, 1, "a"), entry(2, 3, "b"), entry(3, 3, "not committed"))
}

var header = raft.RPCHeader{ID: []byte("leader"), Addr: []byte("leader")}

func appending(term uint64, previous Position, entries ...*raft.Log) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{RPCHeader: header, Term: term, PrevLogEntry: previous.Index, PrevLogTerm: previous.Term, Entries: entries}
}

func admits(g *Guard, command any) bool {
	return g.Admit(&raft.RPC{Command: command, Reader: strings.NewReader(""), RespChan: make(chan raft.RPCResponse, 1)})
}

func TestAdmit(t *testing.T) {
	twin := member(t, entry(1, 1, "a"), entry(2, 3, "other"), entry(3, 3, "other"))
	for name, c := range map[string]struct {
		command any
		want    bool
	}{
		"heartbeat":                      {appending(4, Position{}), true},
		"next entry":                     {follower(t).Tag(appending(3, Position{3, 3}, entry(4, 3, "c"))), true},
		"uncommitted entry is replaced":  {appending(4, Position{2, 3}, entry(3, 4, "c")), true},
		"former leader":                  {appending(2, Position{1, 1}, entry(2, 2, "c")), true},
		"later snapshot":                 {&raft.InstallSnapshotRequest{RPCHeader: header, Term: 4, LastLogIndex: 9, LastLogTerm: 4}, true},
		"applied entry is replaced":      {appending(4, Position{1, 1}, entry(2, 4, "c")), false},
		"earlier term after the applied": {appending(4, Position{5, 2}), false},
		"same term, other entry":         {appending(3, Position{1, 1}, entry(2, 3, "other")), false},
		"same term, other predecessor":   {twin.Tag(appending(3, Position{3, 3}, entry(4, 3, "c"))), false},
		"snapshot of another history":    {&raft.InstallSnapshotRequest{RPCHeader: header, Term: 4, LastLogIndex: 2, LastLogTerm: 4}, false},
	} {
		if got := admits(follower(t), c.command); got != c.want {
			t.Errorf("%s: admitted %v, want %v", name, got, c.want)
		}
	}
}

// TestLastingLeader checks that only a leader that outlasts its lease shows a fork.
func TestLastingLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := follower(t)
		admits(g, appending(4, Position{2, 4}))
		if admits(g, appending(4, Position{})) || admits(g, &raft.RequestVoteRequest{RPCHeader: header, Term: 5}) || g.Err() != nil {
			t.Errorf("a refused leader is admitted, or counts at once: %v", g.Err())
		}
		time.Sleep((leases + 1) * time.Second)
		if admits(g, appending(4, Position{})) || !errors.Is(g.Err(), ErrForked) {
			t.Errorf("after its lease the error is %v", g.Err())
		}
	})
}
