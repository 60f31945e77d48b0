// Package handle hides changes of a queue's leader from the clients of a node.
//
// Every queue has one leader: the node that runs its engine, the queue.Queue that holds and
// delivers its messages. The leader changes when the queue is moved, converted between classic and
// quorum, or fails over. A [Queue], called a handle, represents one queue on one node and outlives
// these changes. Clients use it as a queue.Handle. Packages leadership and groups point it at a
// leader with [Queue.Lead] and report the loss of that leader with [Queue.Lose]. Requests wait
// while there is no leader. A handle never chooses a leader and does no I/O itself.
//
// A handle is in one phase at a time, which decides whether a request is passed on, waits or fails.
// phase.go lists the phases and the calls that lead from one to the next.
//
// # Publishing
//
// The handle numbers the messages that its node publishes and keeps a copy until the leader
// answers. After a leader change or a reconnect it resends the unanswered ones, in order and ahead
// of new ones. The queue discards numbers that it has already accepted (see queue.Origin), so each
// message is enqueued once. Publishers get a nack if there is no leader for Options.PublishTimeout.
// That nack extends to the rest of a [queue.Chain].
//
// A quorum queue stores the accepted numbers in its Raft log. A classic queue keeps them in memory:
// they survive a move but not a crash. The handle detects a crash by a changed
// [queue.Queue.EngineID], and nacks the messages that were in flight because resending could
// duplicate them.
//
// # Consuming
//
// The handle tracks the deliveries that its clients have not settled (acked, rejected or requeued).
// It attaches each consumer to a new leader together with these deliveries. A delivery is void if
// the new leader has removed the message or delivered it to another consumer: settling it does
// nothing. Acks are kept until the queue confirms them, and are resent to the next leader. So are
// requeues, in a form that counts once even if the former leader has stored them (recount.go). Once a
// consumer is being attached to a new leader, it receives nothing from the old one, where it is ended.
//
// A consumer of a stream holds no deliveries. The handle resolves its start to an offset once, and
// attaches it to each leader at the offset after its last delivery (stream.go).
//
// # On the leader's node
//
// If this node leads a classic queue, the handle calls the engine directly and does none of this
// bookkeeping. When the queue moves away, the handle takes over the engine's record of local
// consumers and waiting requests ([Queue.Yield], [Queue.Restore]).
//
// # Without a leader
//
// [Queue.Abandon] stops waiting for a classic queue whose node is down. Publishers get a nack and
// consumers are cancelled. Consumers whose clients do not support cancel notifications stay, and
// resume when the queue is back. While the node is awaited, [Queue.AwaitLeader] keeps all consumers,
// and holds publications within the memory budget (hold.go). If the queue is deleted, those that
// have waited for a leader get a nack.
//
// # Concurrency
//
// All methods are safe for concurrent use. The lock order is Queue.abandoning or Queue.order, then
// Queue.mu, then consumer.mu. The leader may call back synchronously, so it is never called with
// either of the last two held.
package handle
