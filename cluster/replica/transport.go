package replica

import (
	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/raftfork"
	"github.com/brokerd/brokerd/internal/raftlag"
	"github.com/brokerd/brokerd/internal/raftpulse"
	"github.com/brokerd/brokerd/internal/tasks"
)

// transport adjusts the AppendEntries requests of a leader:
//
//   - It caps their commit index; see bounded.
//   - It holds back acknowledgements that would make Raft commit too early; see package raftlag.
//   - It sends none while the member is unfit to lead, because heartbeats would keep the others
//     from electing a working leader.
//   - It tags those outside a pipeline; see package raftfork.
//   - It signals when a follower is sent a full batch; see Group.push.
//   - It merges those to a follower that commits do not need; see followers.
//
// It also unpacks the transfers that a follower receives.
type transport struct {
	*raftpulse.Transport
	unfit     func() error
	lag       *raftlag.Log
	full      chan struct{}   // capacity 1
	fork      *raftfork.Guard // may be nil
	followers *followers      // may be nil
}

func newTransport(inner raft.Transport, unfit func() error, admit func(*raft.RPC) bool, lag *raftlag.Log, full chan struct{},
	memory *budget.Budget) transport {
	unpackAndAdmit := func(rpc *raft.RPC) bool {
		if m, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
			rpc.Reader = newUnpacker(rpc.Reader, m.Size, memory.OpenTally(budget.Transfers)) // first: a refusal must find the end too
		}
		return admit(rpc)
	}
	return transport{raftpulse.NewTransport(inner, unpackAndAdmit, unfit), unfit, lag, full, nil, nil}
}

func (t transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, m *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) error {
	if err := t.unfit(); err != nil {
		return err
	}
	if t.fork != nil {
		m = t.fork.Tag(m)
	}
	if err := t.Transport.AppendEntries(id, to, bounded(m), answer); err != nil {
		return err
	}
	return t.lag.Answered(id, m, answer)
}

func (t transport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.Transport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	return pipeline{t.WithholdRemoval(id, t.lag.Pipeline(id, t.followers.pace(id, p))), t.unfit, t.full}, nil
}

type pipeline struct {
	raft.AppendPipeline
	unfit func() error
	full  chan struct{}
}

func (p pipeline) AppendEntries(m *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := p.unfit(); err != nil {
		return nil, err
	}
	f, err := p.AppendPipeline.AppendEntries(bounded(m), answer)
	if err == nil && len(m.Entries) >= maxSent {
		tasks.Signal(p.full)
	}
	return f, err
}

// bounded caps the commit index of m at its last entry. A follower commits its whole log up to that
// index, but beyond m it may hold stale entries of a former leader.
func bounded(m *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	last := m.PrevLogEntry + uint64(len(m.Entries))
	if m.LeaderCommitIndex <= last {
		return m
	}
	b := *m
	b.LeaderCommitIndex = last
	return &b
}
