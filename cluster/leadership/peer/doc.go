// Package peer lets a node publish to and consume from queues that other nodes lead.
//
// Each node dials one connection, called a link, to every other node and multiplexes all its queue
// operations over it. [Links] is the client side. It reconnects lost links and returns proxies for
// remote queues ([Links.Queue], [Links.Replicated]). [Service] is the server side. It applies the
// operations to this node's engines, the queue.Queue values that hold and deliver messages. Links
// also carry notices: one-way messages between nodes that belong to no queue. Package leadership
// creates both sides, and proto/peer defines the wire format.
//
// A proxy is valid for one link and one epoch, a number that changes whenever the queue gets a new
// engine. Requests carry the epoch, so they cannot reach a later engine on the same node. This
// package never retries an operation or looks for a new leader: package handle does that.
//
// # Guarantees
//
// The operations of one goroutine on one proxy take effect in order. A publish gets the engine's
// answer, or is refused if the link is lost first, even though the engine may have accepted it. A
// delivery can be settled (acked, rejected or requeued) only over the link that carried it.
//
// When a link is lost, the leader cannot know which deliveries the consumers saw. A classic queue
// keeps the consumers and their deliveries while their node is awaited (absence.go). Otherwise the
// leader requeues all unsettled ones at their old positions and marks them redelivered. A consumer
// that reconnects can then reclaim those that no other consumer has received. The client side
// delivers nothing from a lost link after it has called Receiver.Cancelled, and Get returns no
// message that the leader has requeued. Across lost links and leader changes:
//
//   - At most one delivery of a message lacks the redelivered flag. It need not arrive first,
//     because it may still be in flight while another consumer gets the redelivery.
//   - Deliveries without the flag reach a consumer in queue order.
//   - A message returned unseen ([queue.Return]) counts as never delivered, unless a client may
//     have seen a later message by then.
//   - No-ack deliveries in flight follow on the next link, if the engine is the same (transit.go).
//
// A proxy differs from an engine in three ways. A Publication must not have a Source, because no
// transaction spans nodes. A Consumer can be passed to Consume only once. Blocking calls time out
// after Options.CallTimeout.
//
// Node clocks may differ, so the leader timestamps messages again on arrival. Nodes that speak only
// version 1 of the protocol are supported for rolling upgrades (legacy.go).
//
// # Flow control
//
// A publisher has a budget of bytes (queue.Flow), which it gets back when the leader releases its
// messages. Publishers are also paused while the link has a backlog, because acks would wait behind
// it (backlog.go). Each consumer has a window of messages and bytes, which is refilled as its
// client accepts deliveries. Deliveries that a client does not accept soon return to the queue for
// other consumers. The leader also enforces a channel's global prefetch limit (shared_prefetch.go).
//
// # Concurrency
//
// Links, its proxies and Service are safe for concurrent use. Each consumer's Receiver is called by
// one goroutine at a time, never with a lock held that Publish, Settle or Wake need. A link uses
// four goroutines on the client and three on the server, plus one on the server per blocking call.
//
// Pending operations are sent together in one frame. At moderate rates the calling goroutine writes
// to the socket itself (write_signal.go), and a small operation may wait up to 1 ms to share a
// frame with the next (send_coalescer.go). A large body for several queues is sent once (bodies.go).
package peer
