package meta

import (
	"io"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/raftlag"
)

// skipApplied removes the entries that this member has applied from a request that starts before
// the end of its log.
//
// Raft rejects a request if it lacks the preceding entry. That happens when its log starts after a
// snapshot and the leader has missed later acknowledgements, or when its log predates the snapshot
// and has a conflicting tail. The leader then resends the same snapshot in a loop until it has a
// newer one. Applied entries are committed and the same on every leader, so the check is
// unnecessary for them.
func skipApplied(r *raft.AppendEntriesRequest, applied, last uint64) *raft.AppendEntriesRequest {
	if r.PrevLogEntry == 0 || r.PrevLogEntry > applied || r.PrevLogEntry >= last {
		return r
	}
	rest := *r
	rest.PrevLogEntry, rest.PrevLogTerm = 0, 0 // disables Raft's check
	rest.Entries = r.Entries[min(applied-r.PrevLogEntry, uint64(len(r.Entries))):]
	// This member's entries after the request may be stale.
	rest.LeaderCommitIndex = min(r.LeaderCommitIndex, r.PrevLogEntry+uint64(len(r.Entries)))
	return &rest
}

// skipSnapshot confirms a snapshot of entries that this member has applied, without installing it.
//
// A leader that has missed acknowledgements sends such a snapshot. Raft would take the state back to
// it. If the member has a newer snapshot, the store deletes the received one and Raft fails, until
// the leader has a newer one too.
func skipSnapshot(rpc *raft.RPC, r *raft.InstallSnapshotRequest, log *raftlag.Log) {
	_, _ = io.Copy(io.Discard, rpc.Reader) // the sender reads no response until then
	err := log.Await(r.LastLogIndex)
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
	rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: header, Term: r.Term, Success: err == nil}, err)
}
