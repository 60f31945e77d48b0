package meta

import (
	"cmp"
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/raftfence"
	"github.com/brokerd/brokerd/internal/raftfork"
)

// memberGuard keeps a member out of elections and majorities while it has lost data, once it cannot
// apply the log, and away from a leader with another history.
type memberGuard struct {
	fence     *raftfence.Fence
	fork      *raftfork.Guard
	fsm       *fsm
	witnesses Witnesses // may be nil
}

// admit reports whether Raft may see an incoming message. If not, admit has answered it.
func (g memberGuard) admit(rpc *raft.RPC) bool {
	if err := g.fsm.failure(); err != nil {
		var refusal any
		if _, ok := rpc.Command.(*raft.AppendEntriesRequest); ok { // a pipeline reads it despite the error
			refusal = new(raft.AppendEntriesResponse)
		}
		rpc.Respond(refusal, err)
		return false
	}
	var candidate []byte
	switch c := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		candidate = c.ID // empty in the questions of a fence
	case *raft.RequestPreVoteRequest:
		candidate = c.ID
	case *raft.InstallSnapshotRequest:
		if g.witnesses != nil && g.fsm.ledger.latest.Load().Index > 0 && !g.witnesses.MayReplace(string(c.ID)) {
			_, _ = io.Copy(io.Discard, rpc.Reader) // the sender reads no response until then
			rpc.Respond(nil, errUncompared)
			return false
		}
	}
	if len(candidate) > 0 && !g.mayVote(string(candidate)) {
		rpc.Respond(nil, errUnvouched)
		return false
	}
	return g.fence.Admit(rpc) && g.fork.Admit(rpc)
}

func (g memberGuard) mayVote(member string) bool {
	return g.witnesses == nil || g.witnesses.MayVote(member)
}

var (
	errUnvouched  = errors.New("this member does not know yet whether it runs on an older copy of its data")
	errUncompared = errors.New("this member keeps its state, because the leader may have another history")
)

// barred returns why the member must not stand for election, or nil if it may.
func (g memberGuard) barred() error { return cmp.Or(g.fsm.failure(), g.fence.Err(), g.fork.Err()) }
