// Package leadership says which node leads a queue, and how that changes.
//
// [Leaders] has the queues that this node leads, and a session (cluster/leadership/handle) for every queue that its clients use. A new queue is placed by [Leaders.Place]. It
// moves by [Leaders.MoveQueue], and so do all queues of a node with [Leaders.Drain] and [Leaders.Leave], and those that a node has too many of with
// [Leaders.Rebalance]. In any case the metadata names the leader: [Leaders.Change] follows when that has changed, on the node that led the queue, on
// the one that leads it now, and on those whose clients use it.
//
// Quorum queues have no leader in the metadata but a group, whose leader is theirs: see cluster/leadership/groups. [Leaders.Convert] makes one of a classic queue
// (convert.go), and [Leaders.Return] the other way round (return.go). [Leaders.Regroup] has one go to another group (regroup.go).
//
// Package cluster calls it. What a queue does with its messages is not decided here: the caller makes each engine, by [Options].NewEngine, from
// options that say where its messages come from. Bindings, permissions and clients are not known here either.
//
// # A queue moves
//
//  1. The leader sends the closed blocks to the other node, which writes them to its log under an id that was never used before, while the queue goes on.
//  2. It sends what has come meanwhile, and which messages of the blocks before are gone or redelivered, and so on until that is less than 1 MiB.
//     Publishers are slowed down to half the speed of the copy meanwhile, so that this comes to an end, and there is a limit of twenty times.
//  3. It holds the queue still: what arrives waits. It sends the last changes and which messages are unacknowledged, so that the time for which clients wait
//     does not depend on the backlog. The other node answers each part when it is durable.
//  4. meta.MoveQueue is proposed, again and again until it is certain whether it was applied. It names the runs of both nodes, so that nothing can come of it
//     once one of them has restarted: a move that is cut off leaves the queue where it was, and the other node deletes what has arrived.
//  5. The new leader starts its engine, which gives nothing to anybody yet. The former one leaves what clients of its node have, and what has waited, to the
//     session there. As with any other change of a leader, the sessions of all nodes give the new one their consumers, with what they have not acknowledged,
//     and send what was not answered (sessions.go).
//  6. When all nodes that can be reached have done so, or attachTime is over, the engine begins. The queue does not move again before.
//
// A node that is stopped before it knows whether a queue has moved refuses what waits for that; its next start finds out.
//
// Concurrency: Leaders are safe for concurrent use. [Leaders.Start], [Leaders.Change], [Leaders.Drop] and [Leaders.Review] are called while a state
// takes effect, one at a time, and never wait. What asks an engine or another node runs in tasks that the node's end waits for, and so does what tells clients
// that a queue is deleted (endings.go).
package leadership
