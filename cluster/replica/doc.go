// Package replica replicates the contents of quorum queues and streams with Raft.
//
// One Raft group carries many queues, and a [Group] is this node's member of one such group.
// Package cluster/leadership/groups opens the members and decides which nodes have one. This
// package knows nothing of clients, routing or the cluster's metadata.
//
// # Writing
//
// The logic of a queue, called its engine (package amqp/queue), runs only on the group's leader. An
// engine stores messages in blocks, which are batches of encoded messages (records) with
// consecutive offsets. It submits operations such as "store this block" and "delete this block" to
// a [LeaderLog], which packs the operations of all queues into Raft entries. An operation completes
// when any majority of the members has synced its entry. Entries follow each other at the pace of the
// disks, without waiting for earlier commits (flight.go). In a steady flow, the followers beyond that
// majority get entries in batches (spare.go). The queues in one entry share the large bodies that
// they have in common, and a follower is sent such a body once for all entries (share.go).
//
// Every member applies the entries to an in-memory index. For each queue the index holds the
// blocks, which of their messages are acknowledged or removed, the delivered mark (an upper bound
// on the offsets that consumers may have received), and other engine state, such as deduplication
// keys. A new leader starts its engines from this index ([LeaderLog.Recovered]).
//
// # A leader whose disk lags
//
// A leader sends, commits and applies entries from a bounded buffer, and counts towards the majority
// only for those that it has synced. Package internal/raftlag does that, and argues why power cuts,
// votes, changes of members and the detection of rollbacks stay safe. A follower syncs an entry before
// it applies it, because no client waits for its state.
//
// So a leader's state may be ahead of its journal. After a power cut it has only its snapshot and its
// journal, and all that these refer to must still be there:
//
//   - A block or a settled record leaves the node's store, and a segment is freed, only once the entry
//     that deleted it is synced here. A copy to the store first waits for those deletions, because it
//     may reuse a key.
//   - A snapshot is saved only once all applied entries are synced here. It thus never points into
//     the buffer, and compaction never deletes beyond the journal's end.
//   - Segments may be ahead of the journal. They hold only committed blocks, and a restart ignores
//     what follows the snapshot.
//   - The member syncs its buffer before it answers another member, who may drop a damaged copy on
//     the strength of that answer.
//
// No commit waits for any of these. Commits do wait for the leader's disk when the buffer is full, at
// the start of a term, at a change of members, and if the followers alone are no majority.
//
// # Epochs
//
// A leader first commits an empty entry, whose log index is called the epoch. Its later entries
// carry its Raft term, that epoch and a sequence number. Members ignore an entry if Raft appended
// it in another term, if its epoch is not the current one, or if it is out of sequence. Raft's own
// term is not enough: a node that loses and regains leadership may append an old engine's proposal
// in its new term. The sequence number voids all entries after a proposal that Raft failed to
// append. This logic (state.go) is deterministic and does no I/O.
//
// # Storage
//
// The Raft logs of all groups on a node share one write-ahead log, the journal (package
// store/journal). The index points at the records inside the entries, so a message that is consumed
// soon is written only once. When a log grows too long, the member compacts it: it copies the
// remaining blocks of the oldest entries to the node's message store (package store), saves the
// index as a snapshot, and deletes those entries. An old message thus never keeps the log from
// shrinking. When an engine joins small blocks into one, only the index changes. A member at rest
// or on a short disk compacts earlier, and no copy goes beyond the room on the disk (space.go).
//
// A follower that needs deleted entries receives the index and all blocks from the leader
// (transfer.go), without most copies of the bodies that queues share (transfer_pack.go).
// A [Mirror] copies one queue to another group.
//
// # Streams
//
// A group carries either quorum queues or streams (stream_*.go). For a stream the index holds only
// its extent and engine state. An applied block is in the stream's tail, which points into the log,
// until a background goroutine has written it to a segment file (package store/segment). Compaction
// syncs the segments before it saves the snapshot, and a restart writes the later blocks again.
//
// A transfer carries no blocks of streams. The receiver keeps all that it has acknowledged, records
// the rest as gaps, and follows the log at once. Damaged ranges become gaps too. A member fills its
// gaps from any other member, and reads from them meanwhile. Every committed block thus stays on
// the majority that stored it, provided that the owner gives no vote to a new member with a
// [Group.Fault]. A member is removed only when a majority of those that stay has no gaps.
//
// # Damage
//
// A member that may have lost the end of its log neither leads nor votes for a candidate that may
// lack those entries, until it has caught up (package internal/raftfence). A member with a
// damaged block gives up leadership, and refetches the group's data once the leader has verified its
// own. A member that cannot decode an entry stops ([ErrHalted]). A member whose node runs on an
// older copy of its data counts as one that has lost the end of its log. If nobody knew that in
// time, a member may have applied entries that its leader lacks. It then keeps its copy, and
// refuses that leader (package internal/raftfork).
//
// A read error is no damage. The member keeps its data, repeats the read, and replaces only what
// stays unreadable and another member has verified (unreadable.go).
//
// # Concurrency
//
// Group and LeaderLog are safe for concurrent use. Each LeaderLog has one goroutine that builds
// entries and one that reports their results in order. Raft applies entries on a third.
//
// # Limitations
//
//   - A follower syncs each AppendEntries request before it handles the next. Its transport merges
//     those that arrive meanwhile.
//   - Each compaction copies and writes the whole index, about 60 bytes per block.
//   - A follower that needs a snapshot of quorum queues receives all messages and applies nothing
//     meanwhile. It does not rewrite the blocks that its store already holds.
//   - A large message is split over several entries. If the epoch ends before the last, the others
//     stay in the log until the next compaction.
package replica
