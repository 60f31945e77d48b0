package meta

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestEntriesAgainBehindSnapshot sends a member the entries behind its snapshot a second time, as a
// leader does whose link was lost with the answer.
func TestEntriesAgainBehindSnapshot(t *testing.T) {
	t.Parallel()
	onFakeTime(t, func(t *testing.T) {
		net := newClusterWith(t, 3, noTrailingLogs)
		id := net.follower().opts.NodeID
		net.stop(id)
		lead := net.leader()
		for i := range 3 {
			propose(t, lead, queue(fmt.Sprint("while away ", i)))
		}
		net.same()
		for _, g := range net.running() {
			if err := g.raft.Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
		}
		g := net.start(id, ids(3))
		propose(t, g, queue("after"))
		again := raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
		for index := g.raft.LastIndex(); again.PrevLogEntry == 0; index-- {
			if e := new(raft.Log); g.log.GetLog(index, e) == nil {
				again.Entries = append([]*raft.Log{e}, again.Entries...)
			} else {
				again.PrevLogEntry, again.PrevLogTerm = index, again.Entries[0].Term
			}
		}
		_, caller := raft.NewInmemTransport("test")
		caller.Connect(raft.ServerAddress(id), g.opts.Transport)
		var answer raft.AppendEntriesResponse
		testwait.Until(t, "an answer in the term of the request", func() bool {
			again.Term = g.raft.CurrentTerm()
			address, leader := g.raft.LeaderWithID()
			again.ID, again.Addr = []byte(leader), []byte(address)
			request := again
			return leader != "" && leader != raft.ServerID(id) && caller.AppendEntries(raft.ServerID(id), raft.ServerAddress(id), &request, &answer) == nil &&
				answer.Term == again.Term
		})
		if !answer.Success {
			t.Errorf("the entries behind %d are refused", again.PrevLogEntry)
		}
		propose(t, g, queue("later"))
		net.same()
	})
}

// TestSnapshotBehindTheMember sends a member a snapshot of less than it has applied, as a leader does
// that has missed its answers.
func TestSnapshotBehindTheMember(t *testing.T) {
	t.Parallel()
	t.Run("with its log", func(t *testing.T) { sendOlderSnapshot(t, false) })
	t.Run("with a newer snapshot", func(t *testing.T) { sendOlderSnapshot(t, true) })
}

func sendOlderSnapshot(t *testing.T, compacted bool) {
	onFakeTime(t, func(t *testing.T) {
		net := newClusterWith(t, 3, noTrailingLogs)
		lead, g := net.leader(), net.follower()
		propose(t, lead, queue("before"))
		old := lead.State()
		propose(t, lead, queue("after"))
		net.same()
		if compacted {
			testmust.Succeed(t, g.raft.Snapshot().Error())
		}
		index, data := g.State().index, snapshotBytes(t, old)
		address, leader := g.raft.LeaderWithID()
		request := raft.InstallSnapshotRequest{
			RPCHeader:       raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader), Addr: []byte(address)},
			SnapshotVersion: raft.SnapshotVersionMax, Term: g.raft.CurrentTerm(),
			LastLogIndex: old.index, LastLogTerm: old.term, Size: int64(len(data)),
			Configuration: raft.EncodeConfiguration(lead.raft.GetConfiguration().Configuration()), ConfigurationIndex: 1,
		}
		id := g.opts.NodeID
		_, caller := raft.NewInmemTransport("test")
		caller.Connect(raft.ServerAddress(id), g.opts.Transport)
		var answer raft.InstallSnapshotResponse
		err := caller.InstallSnapshot(raft.ServerID(id), raft.ServerAddress(id), &request, &answer, bytes.NewReader(data))
		if err != nil || !answer.Success {
			t.Errorf("the leader gets %+v, %v, and would send the snapshot again", answer, err)
		}
		if now := g.State().index; now < index {
			t.Fatalf("the state has gone back from entry %d to %d", index, now)
		}
		propose(t, g, queue("later"))
		net.same()
	})
}

func TestRestoreNeverGoesBack(t *testing.T) {
	t.Parallel()
	onFakeTime(t, func(t *testing.T) {
		g := newClusterWith(t, 1, noTrailingLogs).leader()
		old := snapshotBytes(t, g.State())
		propose(t, g, queue("after"))
		f := newFSM(g.opts.Logger, nil)
		testmust.Succeed(t, f.Restore(io.NopCloser(bytes.NewReader(snapshotBytes(t, g.State())))))
		if err := f.Restore(io.NopCloser(bytes.NewReader(old))); !errors.Is(err, errOlderSnapshot) || f.state.Load().NumQueues() != 1 {
			t.Errorf("got %v and %d queues, want a refusal and the queue", err, f.state.Load().NumQueues())
		}
	})
}

func TestSkipApplied(t *testing.T) {
	const applied, last, committed = 10, 20, 30
	for _, c := range []struct {
		what    string
		prev, n uint64
		want    string // the entry to compare, those to store, and the commit index
	}{
		{"a heartbeat", 0, 0, "0 [] 30"},
		{"behind the log", last, 2, "20 [21 22] 30"},
		{"behind what is not applied", applied + 1, 2, "11 [12 13] 30"},
		{"behind what is applied", applied, 2, "0 [11 12] 12"},
		{"partly applied", applied - 2, 3, "0 [11] 11"},
		{"all applied", applied - 5, 2, "0 [] 7"},
		{"no entries", applied, 0, "0 [] 10"},
	} {
		r := &raft.AppendEntriesRequest{PrevLogEntry: c.prev, LeaderCommitIndex: committed}
		for i := range c.n {
			r.Entries = append(r.Entries, &raft.Log{Index: c.prev + 1 + i})
		}
		rest, indexes := skipApplied(r, applied, last), []uint64{}
		for _, e := range rest.Entries {
			indexes = append(indexes, e.Index)
		}
		if got := fmt.Sprint(rest.PrevLogEntry, indexes, rest.LeaderCommitIndex); got != c.want {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
		if r.PrevLogEntry != c.prev || uint64(len(r.Entries)) != c.n || r.LeaderCommitIndex != committed {
			t.Errorf("%s: the request, which may be the leader's own, was changed", c.what)
		}
	}
}
