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
