// Package raftlag lets a Raft member go on while its disk lags, so that an entry commits once any
// majority has synced it. Packages cluster/meta and cluster/replica use it. The idea is that of
// section 10.2.1 of Ongaro's dissertation.
//
// hashicorp/raft takes an entry for durable when StoreLogs returns. A [Log] returns earlier, and
// keeps the entry in a bounded buffer until the disk has it. It then delays the messages from which
// Raft would draw a wrong conclusion. Raft tolerates any delay of a message.
//
// # Rules
//
//  1. The log on disk is a prefix of the log that Raft sees. Entries are written in order, and a
//     deletion waits for the buffer. An entry that cannot be written stays, and none follows it.
//  2. Only commands are buffered. A configuration, and the no-op that begins a term, are synced with
//     all earlier entries before Raft sees them. Terms and votes never pass through the buffer.
//  3. A member acknowledges an entry only after it has synced it ([Log.Admit]).
//  4. A leader's Raft sees an acknowledgement of an entry only after the leader has synced that
//     entry, or a majority of the voters without the leader has acknowledged it in this term
//     ([Log.Answered], [Log.Pipeline]).
//
// # Why this is safe
//
// Commits. Raft commits an entry when the leader and the acknowledgements that it has seen form a
// majority. By rule 4, either the leader was right to count itself, or there is a majority without
// it. By rule 3, that majority has the entry on disk. So Raft's commit index is true, and so is all
// that follows from it: applied entries, confirms, reads, and the index that followers are told. An
// only voter needs no acknowledgement, so it uses no buffer, except as [Options.Sole] describes.
//
// A leader that loses power. It may return without entries that it has committed and applied. It
// has never counted for them, so it is like a follower that has not received them. Its term is on
// disk, so it cannot lead that term again and give their indexes to other entries. Each majority
// includes a member that has them and refuses it the vote. None of this depends on anyone's memory,
// so it also holds if all members lose power at once.
//
// Votes. A voter compares a candidate with the log that Raft sees. By rule 1, that includes all that
// the voter has acknowledged, and all that it is about to acknowledge. A candidate may win with
// buffered entries, but by rule 2 it syncs them before it commits anything.
//
// Changes of members. By rule 2, all entries in a leader's buffer follow its latest configuration.
// Rule 4 thus counts the same voters as Raft. What a member has acknowledged before its removal
// precedes that configuration, and cannot count for a buffered entry when the member returns.
//
// Snapshots and compaction. A snapshot holds only committed entries, so a leader may send one at any
// time. But a member's other files must match its own log after a crash. Before the owner saves a
// snapshot, or deletes data because of an entry, it calls [Log.Await] or [Log.After].
//
// Lost data and rollbacks. A buffer that is lost breaks no promise, so it is neither damage nor a
// rollback, and needs no fence (package raftfence). In a survey, buffered entries only raise what
// the fenced member must catch up with. It lowers its fence only after [Log.Flush]. The applied entry
// that guards against forks (package raftfork) counts only if the log has it, so the owner records
// it after the sync.
//
// Other releases. No message and no file changes its form or its meaning. A member without a buffer
// keeps all four rules, so a group may mix both kinds, and a member may change its kind at a restart.
//
// # What is given up
//
// The leader's disk is no longer always among those that hold a committed entry. If an operator
// recovers a group from a minority, a former leader may lack the last entries, as a follower may.
//
// # Concurrency
//
// A Log is safe for concurrent use, but only one goroutine may store entries. A goroutine of the Log
// writes while the buffer is not empty.
package raftlag
