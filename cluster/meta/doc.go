// Package meta replicates the broker's metadata: vhosts, users, permissions, exchanges, queues,
// bindings, policies, parameters, the nodes, and which nodes hold each queue. It stores no
// messages. All nodes belong to one Raft group, and a single node is a group of one. Package
// cluster/membership opens this node's member, a [Group].
//
// # Reading and writing
//
// [Group.State] returns an immutable [State] without blocking. It may lag behind the leader; call
// [Group.ReadIndex] first for a linearizable read.
//
// [Group.Propose] takes a [Command] and returns once it is committed and applied on this node.
// Concurrent commands share a log entry, so a thousand simultaneous declarations cost a few syncs.
// Options.OnApply receives each new State and its [Change] list before readers and proposers see
// it; the routing tables are updated there. [Group.Revisions] has the latest changes of the topology.
//
// Callers may use any member. Followers forward commands, reads and membership changes through
// Options.Forward to the leader's [Group.HandleForward]. A command that certainly had no effect is
// retried until the caller's deadline. A command with an unknown outcome is never retried.
//
// # The state machine
//
// The effect of a command depends only on the command and the state, never on a clock, a random
// number or map order. Cascading deletions, such as those of a queue's bindings, are part of the
// command. Commands are versioned ([CommandVersion]), so that different releases can share a group.
//
// A [Transaction] makes many commands one change. A [Draft] shows beforehand what they will do.
//
// Exclusive and transient queues belong to one run of a node ([Owner]). They are deleted when that
// node stops, or has been unreachable for cluster.node_timeout.
//
// The package checks no permissions and no reserved names, and knows no AMQP reply texts. Declaring
// an existing name returns the existing entity, whatever its properties. Package cluster makes
// those checks.
//
// # What lasts
//
// [State.Lasts] says whether an object outlasts a restart, and whether an export, a backup, a standby
// or a rejoin takes it along. All of them ask it, and so does the migration. Its table is in
// lifetime.go. A new kind of object needs a [Class] there. A new kind or field also needs a row in
// TestWhatLasts, which fails until it has a decision for each path, and which writes
// docs/reference/what-lasts.md.
//
// # Elections
//
// The leader promotes members that have caught up, to at most [MaxVoters] voters. The election
// timeout defaults to two seconds, because a node that is short of CPU time may answer late.
// A member that knows that the leader is gone skips this timeout.
//
// # Files
//
// The log is in raft-boltdb. While a member runs, its newest entries are in a write-ahead log in
// front of that, which halves their syncs (tail.go).
//
// An entry commits once any majority has synced it. A member whose disk lags applies most changes of
// the topology before it has synced them (lag.go). After a crash it may lack those, as if it had not
// received them. Package internal/raftlag argues why that is safe.
//
// # Damage
//
// [Open] verifies the whole log and the snapshot, and rejects damaged files. Once [SetAside] has
// moved them away, the member fetches the metadata from the others. Meanwhile it votes for no
// candidate that may lack what it lost (package internal/raftfence). A running member that finds
// damage rewrites its files from memory.
//
// # Concurrency
//
// A Group is safe for concurrent use. A State and its entities are read-only, and may be kept
// indefinitely. Raft applies commands on one goroutine, which publishes each State through an
// atomic pointer.
package meta
