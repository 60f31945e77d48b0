package meta

import "github.com/hashicorp/raft"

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
