// Package handle lets the clients of a node use a queue as if it never changed its leader.
//
// A [Queue] stands for a queue on each node whose clients use it, on the leader's own node as well. It is a queue.Handle that outlives the leaders:
// [Queue.Lead] gives it the next one, [Queue.Lose] takes the present one away. What clients ask for meanwhile waits. It is the same whether the queue was
// moved, converted, or has lost its leader, and whether it is a classic one or a replicated one.
//
// # Publications
//
// All publications of a node to a queue have numbers, one for each message, and are kept until they are answered. After a change of the leader, or
// a lost link, everything that is not answered is sent again, in order and before anything new; the queue knows which numbers it has
// (queue.Origin). So each message is taken once. Publishers hear nothing of it, unless there is no leader for Options.PublishTimeout.
//
// The log of a replicated queue knows the numbers. A classic queue takes them along when it moves, and has forgotten them when its node has crashed: then
// nobody can say what it had taken, and the publishers get a nack ([queue.Queue.Lineage] tells one engine from the next).
//
// # Deliveries
//
// The session knows which deliveries its clients have not settled, and gives a new leader the consumers together with them. Those that it cannot
// have back, because others have got them meanwhile or they are gone, are void: settling them does nothing. Acknowledgements are kept until the
// queue says that they are durable, and given to the next leader, too. A consumer gets nothing more from a former leader once it is being
// attached to the next one.
//
// # On the leader's node
//
// A classic queue whose leader is this node is used straight (here.go): publications are neither numbered nor kept, and the engine keeps account of what the
// consumers have. When the queue moves away, the session takes over what the engine leaves ([Queue.Yield], [Queue.Inherit]).
//
// # Without a leader
//
// [Queue.Abandon] ends the wait for a classic queue whose node is down: publishers get a nack, and clients are told that their consumers have ended.
// Consumers of clients that cannot be told stay, and go on when the queue is back.
//
// # Concurrency
//
// All methods are safe for concurrent use. Three locks are taken in this order: Queue.order, held while something is given to the leader, so that
// it gets there by number; Queue.mu; consumer.mu. The leader is never called with one of the last two held, since it may answer at once.
package handle
