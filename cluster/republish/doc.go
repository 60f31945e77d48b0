// Package republish routes and publishes messages that the broker already holds. Package cluster
// creates one [Sender] for the node and installs its methods as callbacks of the node's queues. The
// package stores nothing itself: a source queue keeps each message until every target has accepted
// it. With one local target, the message moves in a single storage transaction.
//
// # Dead letters
//
// [Sender.DeadLetter] routes rejected, expired and overflowing messages through their queue's
// dead-letter exchange; amqp/deadletter writes the headers. A message without a target is dropped,
// unless its queue dead-letters at least once and keeps it until a target exists.
//
// # Delayed messages
//
// An x-delayed-message exchange keeps messages in an internal queue, where each expires when it is
// due. That queue passes them to [Sender.RouteDue] as if they were dead letters.
//
// # Recent history
//
// An x-recent-history exchange also routes every message to an internal queue of bounded length, so
// a publisher confirm covers that copy too. When a client adds a binding, [Sender.Replay] copies
// the queue's contents to the binding's destination. Bindings loaded at startup get no replay.
//
// # Deduplication
//
// An exchange with x-message-deduplication sends all publishes, from any node, through one internal
// queue, its sequencer. The sequencer keeps no messages. It calls [Sender.Forward], which drops
// duplicates and routes the rest; publishers are confirmed when the targets answer. Only the
// exchange that the client publishes to deduplicates.
//
//   - The sequencer starts on the node where the exchange was declared. Publishers on its node
//     forward directly, which keeps their messages in order with those that bypass the exchange.
//   - A deduplication key is logged after all targets have stored the message and before the
//     confirm, so a crash never leaves a key without its message. Messages in flight during a crash
//     are not confirmed, and may arrive twice if they are published again.
//   - A sequencer moves with its keys when its node is drained. While its node is down, publishes
//     are refused; if the node is removed, another one starts without the keys. A replicated
//     sequencer keeps its keys in a Raft log, and the next leader continues with them.
//
// # Concurrency
//
// A Sender is safe for concurrent use. Only Replay waits for other queues. An [Outgoing] belongs to
// one goroutine until it is sent.
package republish
