// Package peer lets a node use queues that other nodes lead.
//
// [Links] is the using side. It keeps one stream to each other node and gives out handles ([Links.Queue], [Links.Replicated]) that stand for
// the queues led there. Each is good for one link and one reign of the leader; a session (cluster/leadership/handle) goes from one to the next. [Service] is the leading side: it serves the streams of other nodes from this node's engines. A
// stream has a connection of its own. It carries whole blocks and pieces of blocks, never single messages where there are more, and
// everything that is pending when it is free goes as one message.
//
// What a link guarantees. Operations of one goroutine on one handle take effect in their order. A publication is answered as the
// leader's queue answers it, or refused when the link is lost first; it may have been taken all the same then. A delivery can be
// settled over the link on which it came and over no other: settlements are void once that is lost, which Settlement.Failed says.
//
// What becomes of deliveries when a link is lost. The leader cannot know which of them the consumers have seen. It requeues all that are
// not settled, at their old positions, and they come again as redelivered, also if no client has seen them, unless the consumer comes back with them
// before anybody else has got them. The using side gives consumers nothing more from that link before it tells them of the end (Receiver.Cancelled), so
// that nothing is late when they are attached anew. Get returns no message of a link that has ended.
// Consumers can rely on this, whatever happens to links, and however often the queue moves:
//
//   - Of all deliveries of a message, to any consumer, at most one is without redelivered. It need not be the first: one that was on its way
//     over a lost link may come when another consumer has had the message again.
//   - What a consumer gets without redelivered is in the order of the queue. A message with redelivered may come after later ones.
//   - What a consumer has returned unseen ([queue.Return]) is as if it had never been delivered, unless a client may have seen a later
//     message by then: it is redelivered in that case.
//
// A handle differs from an engine in these points only: a Publication must not have a Source, because no transaction goes across
// nodes; a Consumer is good for one Consume; and calls that wait do so for 10 seconds at most.
//
// Queues that move. Whatever is asked names the engine that is meant by its reign, once the using side has greeted that ([Queue.Greet]). So nothing gets to
// the engine of another time, and a queue that is back at a node has another engine there.
//
// Nodes of protocol 1, which is that of the first release, know of sessions for replicated queues alone: they attach their consumers anew when a queue
// has moved, and are served by way of the session of this node (legacy.go).
//
// Flow. A publisher's Flow is given back when the leader's queue gives it back, so that publishers bound what is pending on the
// way. A consumer has a window of messages and bytes at the leader, which its receiver refills by taking deliveries. What a
// receiver refuses is kept for a moment and then returned to the queue, so that a client that does not read holds up no
// messages that others could have. The leader also keeps to the global prefetch limit of a channel (shared.go).
//
// Concurrency: Links, its handles, and Service are safe for concurrent use. Receivers are called by one goroutine at a time for each
// consumer, never with a lock held that Publish, Settle or Wake need. A link has four goroutines on the using side and three on
// the leading side, whatever the number of queues and consumers; only calls that may wait in the engine have their own there.
//
// Little at a time. What clients send in a steady flow at moderate rates waits, 1 ms at most, to go two publications at a time
// (send_coalescer.go), and is written by the goroutine that has it if no other writes (write_signal.go). Publishers are held while more than half a MiB
// of theirs is on its way over a link (backlog.go), because credit and acknowledgements for the same queues wait behind it.
//
// Clocks of nodes may differ: what arrives from another one is dated anew, and a queue that moves takes along how long its messages have left.
package peer
