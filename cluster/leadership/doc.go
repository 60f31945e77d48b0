// Package leadership places queues on nodes and moves them while clients keep using them.
//
// Every queue has one leader: the node that runs its engine, the queue.Queue that holds and
// delivers its messages. Clients on any node reach it through a handle, which follows the leader
// when it changes (package handle), over connections between the nodes (package peer). [Leaders]
// owns a node's engines and handles.
//
// The cluster metadata names the leader of a classic queue. [Leaders.Place] chooses it,
// [Leaders.MoveQueue] changes it, and [Leaders.Drain], [Leaders.Leave] and [Leaders.Rebalance] move
// many queues. For a quorum queue the metadata names a Raft group, which elects the leader (package
// groups). [Leaders.Convert] turns a classic queue into a quorum queue, [Leaders.Return] does the
// reverse, and [Leaders.Regroup] moves a queue between groups. A stream is led like a quorum queue,
// but cannot be converted. Rebalance and [Leaders.KeepBalance] carry out the plans of package
// placement, for queues of all types.
//
// Package cluster creates Leaders, reports metadata changes to it, and builds the engines
// (Options.NewEngine). This package knows nothing of queue arguments, bindings, permissions or
// client protocols.
//
// # Moving a classic queue
//
//  1. The leader copies the messages to the target node, which stores them under a fresh id. The
//     queue stays in service.
//  2. The leader sends what has changed since, in up to twenty rounds, until a round is at most 1
//     MiB or stops shrinking. Publishers are throttled to half the copy rate so that this
//     converges. The target acknowledges each round once it is durable.
//  3. The leader pauses the queue and sends the last changes and the list of unacknowledged
//     messages. The length of the pause therefore does not depend on the backlog.
//  4. The leader proposes meta.MoveQueue, retrying until the outcome is certain. The command is
//     rejected if either node has restarted, so an interrupted move leaves the queue where it was,
//     and the target deletes its copy.
//  5. Every node applies the command in [Leaders.Change]. The target starts a paused engine. The
//     old engine passes its local consumers and waiting requests to its node's handle. All handles
//     re-attach their consumers, with their unacknowledged deliveries, and resend unconfirmed
//     publishes.
//  6. The new engine resumes when all reachable nodes have done so, or after ten seconds. The queue
//     cannot move again before that.
//
// A node that stops before it knows the outcome refuses the waiting requests, and reads the outcome
// from the metadata when it restarts.
//
// # Concurrency
//
// Leaders is safe for concurrent use. [Leaders.Start], [Leaders.Change], [Leaders.Drop] and
// [Leaders.Review] are called one at a time while a metadata change is applied, and never block.
// Work that waits for an engine, a client or another node runs in goroutines that shutdown waits
// for.
package leadership
