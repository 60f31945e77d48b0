// Package amqp091 speaks AMQP 0-9-1 to clients: it accepts connections, performs the handshake, keeps the state of connections and
// channels, and turns methods into calls of a [Broker]. It knows nothing about how the broker does what is asked.
//
// node makes a [Server] with [New], opens its listeners with [Server.Listen] and ends it with [Server.Shutdown]. Nothing
// here stores messages, decides about permissions or routes.
//
// Each connection has one goroutine that reads (the reader). It parses frames in place in its read buffer and runs whatever
// cannot wait: publishing with its content, ack, nack, reject, qos and the like. A method that may wait runs on a goroutine of its
// channel; frames of that channel are kept meanwhile (see channel). Writing is the outbox's business and never blocks a reader.
// The state of a channel is touched by one goroutine at a time: the reader, or the channel's goroutine while there is one.
//
// # The way of a message
//
//  1. The reader parses frames in place in its read buffer. For basic.publish the channel finds the route in the current snapshot
//     (cluster/routing), or remembers it from the message before.
//  2. The message is encoded once, as a record, into the channel's pending block of each target queue.
//  3. At the end of the read chunk each pending block is pushed to its queue. Everything that a channel publishes in one chunk is one batch of
//     publish sequence numbers, first to last. Each block pushed for it counts one, and counts down when the queue has completed, cancelled or
//     refused it.
//  4. The batches of a channel are confirmed in order: at zero the channel sends one basic.ack with the last number and multiple, and between
//     those a nack for each message that a queue refused.
//  5. A queue gives a consumer pieces of blocks. They go to the connection's outbox, whose writer encodes many deliveries for each write.
//  6. The channel remembers a delivery by piece: its first delivery tag, count, queue and first offset. The acknowledgements of a read chunk are
//     merged to ranges of offsets and go to each queue at once.
//
// Waking up goroutines and threads costs more than moving a few messages. So what is little goes all the way in the goroutine of the publisher's
// reader: if a chunk was for one queue and nobody runs that queue, the reader does ([queue.Publication].Inline), and a reader that delivers a
// little writes what the client's socket takes at once ([queue.Receiver].Flush). The rest is for the writer, so that no client ever holds up another.
//
// # Methods that wait
//
// The reader handles publish, ack, nack and reject itself. A method that may wait, because it asks Raft or a queue for an answer, is handed to a
// goroutine of its channel. While that runs, further frames of the channel are kept, up to a limit, and handled by it later. So a channel that waits
// never stalls the others.
//
// A mandatory direct reply to another node may have to go back to its publisher, which is known when that node has answered. Methods of the channel that
// are answered themselves wait for it in the same way; what is published and acknowledged meanwhile does not.
//
// # Publishers beside consumers
//
// Delivering comes before accepting more.
//
//  1. A publisher that waits for no confirms always has something for its reader. With as many of them as processors everybody else would wait: Go
//     looks at the network when a processor has nothing to run, or every 10 ms. So readers that never wait for their socket let the network be
//     polled every 100 microseconds (internal/socket: Turns), those of links between nodes, too.
//  2. That gives consumers their turns, but not the time that publishers use up. A queue says when it is behind (amqp/queue). Publishers without
//     confirms to such queues may then use amqp.publisher_share of the processors' time together: their readers pause after each piece of work,
//     for a time that the clock alone ends, so that a consumer that never acknowledges cannot stop them.
//  3. None of this applies while fewer readers than there are processors find something each time, and publishers of other queues notice nothing.
//     A reader that pauses counts as one that does, so consumers that are slow by themselves have their publishers held, too, although
//     processors are idle.
//
// What a connection carries besides waits with its reader: acknowledgements behind its own publications, and messages for other queues.
package frontend
