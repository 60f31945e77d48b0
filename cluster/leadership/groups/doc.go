// Package groups runs the quorum queues and streams of a node.
//
// Quorum queues do not each have their own Raft instance. Several share a group: one Raft log, with
// one set of members and one leader. Package replica implements a single member. [Groups] opens
// this node's members, keeps their Raft configuration in line with the cluster metadata, replaces
// damaged copies, and starts an election as soon as no member can reach a leader. Package
// leadership creates Groups, and the admin API uses it to inspect and change members. It never
// looks inside messages.
//
// Streams have groups apart from those of quorum queues, and engines of another type ([Engine]).
// Otherwise, what this package says of quorum queues holds for them too.
//
// # Leaders
//
// The metadata lists the members of a group, and Raft elects its leader. The leader runs an engine,
// the queue.Queue that accepts and delivers messages, for each queue of the group. Followers store
// and index the messages, but run no engines.
//
// A new leader announces itself to all nodes with its epoch, a number that grows with every change
// of leader. The highest epoch wins. Each node then re-attaches its consumers and unconfirmed
// publishes to the new leader and reports when it is done. The engines stay paused until all
// reachable nodes have reported or a second has passed, so that a message that a client still holds
// is not delivered to another. An engine is built from the applied log on first use or soon after
// the election, and ends with the epoch.
//
// # Leaving a group
//
// A queue that needs different members or a different leader from the rest of its group is copied
// to another group (regroup.go). A queue that becomes a classic queue is copied to its leader's
// local store. In both cases the leader seals the queue before the metadata changes: it commits a
// marker that stops later leaders of the old group from serving it (seal.go).
//
// # Concurrency
//
// Groups is safe for concurrent use. Methods called while a metadata change is applied do not
// block.
package groups
