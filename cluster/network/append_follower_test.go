package network

import (
	"net"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

// mergingFollower returns a pipeline, and the requests that its follower passes to Raft.
func mergingFollower(t *testing.T) (*appendPipeline, chan raft.RPC) {
	own, other := net.Pipe()
	got := make(chan raft.RPC, maxInFlight)
	go serveMerged(t.Context(), other, nil, func(rpc raft.RPC) { got <- rpc })
	p := newAppendPipeline(own, maxInFlight)
	t.Cleanup(func() { _ = p.Close() }) // the test has its result
	return p, got
}

// entryAfter returns a request of term 1 with the entry that follows index.
func entryAfter(index uint64, size int) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: index, PrevLogTerm: 1, LeaderCommitIndex: index,
		Entries: []*raft.Log{{Index: index + 1, Term: 1, Data: make([]byte, size)}}}
}

func TestFollowerMergesWhatArrivesDuringASync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, got := mergingFollower(t)
		empty := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1, PrevLogTerm: 1}
		sent := []*raft.AppendEntriesRequest{entryAfter(0, 1), empty, entryAfter(1, 1), entryAfter(2, 1), entryAfter(7, 1)}
		for _, m := range sent {
			_, err := p.AppendEntries(m, new(raft.AppendEntriesResponse))
			testmust.Succeed(t, err)
		}
		for _, want := range []struct {
			requests        int
			prev, committed uint64
			indexes         []uint64
		}{{1, 0, 0, []uint64{1}}, {3, 1, 2, []uint64{2, 3}}, {1, 7, 7, []uint64{8}}} {
			synctest.Wait()
			if len(got) != 1 || len(p.answers) != 0 {
				t.Fatalf("before a sync, Raft has %d requests and the leader %d responses", len(got), len(p.answers))
			}
			rpc := <-got
			m := rpc.Command.(*raft.AppendEntriesRequest)
			var indexes []uint64
			for _, e := range m.Entries {
				indexes = append(indexes, e.Index)
			}
			if m.PrevLogEntry != want.prev || m.LeaderCommitIndex != want.committed || !slices.Equal(indexes, want.indexes) {
				t.Fatalf("Raft gets %v after %d with commit index %d, want %+v", indexes, m.PrevLogEntry, m.LeaderCommitIndex, want)
			}
			rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			for range want.requests {
				if f := <-p.Consumer(); f.Request() != sent[0] || !f.Response().Success {
					t.Fatalf("the response to %+v is %+v", f.Request(), f.Response())
				}
				sent = sent[1:]
			}
		}
	})
}

func TestRejectedMergeAcknowledgesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, got := mergingFollower(t)
		var calls []raft.AppendFuture
		for index := range uint64(3) {
			f, err := p.AppendEntries(entryAfter(index, 1), new(raft.AppendEntriesResponse))
			testmust.Succeed(t, err)
			calls = append(calls, f)
		}
		synctest.Wait()
		for _, success := range []bool{true, false} {
			rpc := <-got
			rpc.Respond(&raft.AppendEntriesResponse{Success: success}, nil)
		}
		for i, f := range calls {
			if stored := f.Error() == nil && f.Response().Success; stored != (i == 0) {
				t.Errorf("request %d counts as stored: %t", i, stored)
			}
		}
	})
}

func TestStalledFollowerHoldsBoundedBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 256 << 10
		p, _ := mergingFollower(t)
		sent := make(chan struct{}, maxInFlight)
		go func() {
			for index := uint64(0); ; index++ {
				if _, err := p.AppendEntries(entryAfter(index, size), new(raft.AppendEntriesResponse)); err != nil {
					return
				}
				sent <- struct{}{}
			}
		}()
		synctest.Wait()
		// One is with Raft, and one has been read but does not fit.
		if want := maxMerged/size + 2; len(sent) != want {
			t.Errorf("the follower has read %d requests, want %d", len(sent), want)
		}
	})
}
