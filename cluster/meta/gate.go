package meta

import (
	"cmp"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/raftfence"
)

// gate keeps a member out of elections and majorities while it has lost data, and once it cannot
// apply the log.
type gate struct {
	fence *raftfence.Fence
	fsm   *fsm
}

// admit reports whether Raft may see an incoming message. If not, admit has answered it.
func (g gate) admit(rpc *raft.RPC) bool {
	if err := g.fsm.failure(); err != nil {
		var refusal any
		if _, ok := rpc.Command.(*raft.AppendEntriesRequest); ok { // a pipeline reads it despite the error
			refusal = new(raft.AppendEntriesResponse)
		}
		rpc.Respond(refusal, err)
		return false
	}
	return g.fence.Admit(rpc)
}

// barred returns why the member must not stand for election, nil if it may.
func (g gate) barred() error { return cmp.Or(g.fsm.failure(), g.fence.Err()) }

// RequestVote implements raft.Transport.
func (n *commitNotifier) RequestVote(id raft.ServerID, target raft.ServerAddress, r *raft.RequestVoteRequest,
	response *raft.RequestVoteResponse) error {
	if err := n.gate.barred(); err != nil {
		return err
	}
	return n.Transport.RequestVote(id, target, r, response)
}

// gatedPreVotes sends the pre-votes that a gate allows.
type gatedPreVotes struct {
	next raft.WithPreVote
	gate gate
}

// RequestPreVote implements raft.WithPreVote.
func (v gatedPreVotes) RequestPreVote(id raft.ServerID, target raft.ServerAddress, r *raft.RequestPreVoteRequest,
	response *raft.RequestPreVoteResponse) error {
	if err := v.gate.barred(); err != nil {
		return err
	}
	return v.next.RequestPreVote(id, target, r, response)
}
