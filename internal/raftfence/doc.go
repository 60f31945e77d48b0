// Package raftfence lets a Raft member that has lost data rejoin its group safely. Packages
// cluster/meta and cluster/replica use it. It neither detects damage nor copies data.
//
// Raft assumes that a member never forgets an entry, a term or a vote. A member that does can help
// to elect a leader that lacks committed entries, or acknowledge an outdated leader. A fence is a
// durable restriction on such a member. The owner of a damaged log calls [Raise] before it starts
// Raft on what is left. The member then goes through two steps, and resumes them after a restart:
//
//  1. Survey. It rejects all Raft messages, and asks the other members for their term and their
//     last log entry. The highest term and the most up-to-date entry among the answers are upper
//     bounds on what it may have voted in and acknowledged.
//  2. Catch-up. It follows leaders of that term or later. It votes only in later terms, and only
//     for candidates whose log reaches that entry. Once its own log does, the fence is lowered and
//     it may lead again. While there is no leader it repeats the survey, because the member that
//     reported the entry may have failed.
//
// A member that discards its log on purpose records its last entry first, and skips the survey
// ([Fence.Pledge]). If a majority has lost data, the survey cannot succeed. The group then waits
// until an operator accepts the loss ([Lower]).
//
// # Power cuts
//
// After a power cut a member is only [Unsure]. If its disk has kept what it had synced, the member
// has forgotten nothing, and Raft is safe without a fence. The fence then guards against one more
// fault: a disk that has destroyed its last synced writes and left no trace. No survey can rule that
// out without the member that has the other copy, and that member may never return. So an Unsure
// member, and no other, ends its survey with the answers that it has:
//
//   - after three seconds, if a majority of the voters has answered, none of the answers shows lost
//     data, no longer log has been seen, and all other nodes are absent;
//   - otherwise after [Options.Patience].
//
// It still catches up with the longest log among the answers. A committed entry is therefore lost
// only if the disks of all answering voters that had synced it have destroyed it.
//
// # Use
//
// Every member has a Fence, because it also answers the surveys of others. The owner passes each
// incoming message, heartbeats included, through [Fence.Admit], gives [Fence.Stable] to Raft, calls
// [Fence.Run], and sends no vote or pre-vote requests while [Fence.Raised] is true. A lowered fence
// costs one atomic load per message.
//
// A Fence is safe for concurrent use.
package raftfence
