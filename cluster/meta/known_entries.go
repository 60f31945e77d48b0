package meta

import "github.com/hashicorp/raft"

// skipApplied returns the request of a leader without what this member has applied, if that begins before the end of its log.
//
// Raft compares the term of the entry before those that it gets, and refuses them if it lacks that entry. It does when its log begins behind a snapshot, and
// the leader has not heard that it has taken more since, or when its log is from before the snapshot and ends wrongly. The leader then sends the same snapshot,
// and is refused again, until it has a newer one. What is applied is committed, and the same in the log of every leader: there is nothing to compare.
func skipApplied(r *raft.AppendEntriesRequest, applied, last uint64) *raft.AppendEntriesRequest {
	if r.PrevLogEntry == 0 || r.PrevLogEntry > applied || r.PrevLogEntry >= last {
		return r
	}
	rest := *r
	rest.PrevLogEntry, rest.PrevLogTerm = 0, 0 // with which Raft compares nothing
	rest.Entries = r.Entries[min(applied-r.PrevLogEntry, uint64(len(r.Entries))):]
	// What this member has behind the request may be wrong.
	rest.LeaderCommitIndex = min(r.LeaderCommitIndex, r.PrevLogEntry+uint64(len(r.Entries)))
	return &rest
}
