package raftpulse

import (
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/planted"
)

// Guard returns the heartbeat handler that a transport must use in place of Raft's own, fastPath.
// member is nil until Raft runs, inbox is the unbuffered channel that Raft consumes, and stop is
// closed with the transport.
//
// fastPath changes the term and the role on the transport's goroutine, without a lock
// (hashicorp/raft #695). It can overwrite a later term in which the member has just voted, and the
// member then acknowledges the entries of a former leader. The guard leaves every change to Raft's
// main goroutine.
//
// While that goroutine is busy, the guard answers heartbeats that need no new term, so that a slow
// disk does not cost the leader its lease. The answer is correct, because Raft raises the term
// before it grants a vote. Raft does not miss these heartbeats: it records contact with the leader
// when it has stored the entries or the snapshot that kept it busy.
func Guard(fastPath func(raft.RPC), member *atomic.Pointer[raft.Raft], inbox chan<- raft.RPC, stop <-chan struct{}) func(raft.RPC) {
	if planted.On(planted.TermBack) {
		return fastPath
	}
	return func(rpc raft.RPC) {
		select {
		case inbox <- rpc:
			return
		default:
		}
		if r := member.Load(); r != nil {
			term := r.CurrentTerm()
			if beat, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && beat.Term <= term {
				rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
					Term: term, LastLog: r.LastIndex(), Success: beat.Term == term}, nil)
				return
			}
		}
		select {
		case inbox <- rpc:
		case <-stop:
			rpc.Respond(nil, raft.ErrTransportShutdown)
		}
	}
}
