// Package frontend is the part of serving clients that is the same for every wire protocol:
// connections, logins, limits, alarms, routing and batching of published messages, confirms,
// consumers, acknowledgements, direct replies, tracing and stats. It parses no frames and stores no
// messages, and it leaves permissions and topology to a [Broker].
//
// Package node creates one [Server] and calls [Server.Listen] for each [Protocol]. Package admin
// reads the server's stats and closes connections. Code inside the node connects with
// [Server.Local].
//
// # Adding a protocol
//
// A protocol translates between its bytes and four structs, each of which calls back through an
// interface that the protocol implements:
//
//	Struct      Represents                 Interface  Its job
//	Conn        a connection               Client     handshake, parse input
//	Channel     a scope of delivery tags   Owner      close the channel on failure
//	Deliveries  a channel's consumers      Sender     encode deliveries
//	Publisher   a scope of confirms        Confirmer  encode confirms and returns
//
// Callbacks happen per read or per batch, not per message. Properties use the encoding of AMQP
// 0-9-1, and errors are *wire.Error with its reply codes; other protocols translate both. Every
// protocol must pass test/kit/protocolsuite.
//
// # The path of a message
//
//  1. Each connection has one goroutine, the reader. It reads as much as the socket has (a read
//     chunk), and the protocol parses that in place.
//  2. The Publisher routes each message and appends it to a block for each target queue. A block is
//     a run of encoded messages (records) in one buffer.
//  3. At the end of the chunk the blocks are pushed to their queues. They form one batch, which
//     completes when every queue has accepted or refused its block. Batches are confirmed in order.
//  4. A queue passes a consumer pieces: runs of consecutive records of a block. The protocol
//     encodes them into the connection's output buffer, the outbox, which is written in batches.
//  5. Deliveries tracks each piece as one entry. The acknowledgements of a chunk are merged into
//     ranges and pushed to each queue together. A timer requeues deliveries whose leases end.
//
// Waking a goroutine costs more than moving a few messages. So if a small chunk goes to one idle
// queue, the reader does that queue's work on its own goroutine ("inline"), and also writes as many
// deliveries as the consumer's socket accepts without blocking. It may even run a request that can
// wait (errand.go).
//
// # Backpressure and fairness
//
// A reader stops while too many of its bytes are in flight to queues, while its client leaves too
// many confirms unread, and after a publish during an alarm. Everything else on that connection
// waits too, acknowledgements included. A consumer whose outbox is full gets no deliveries, so a
// slow client never blocks a queue.
//
// Memory for input comes from the node's budget (reserve.go; stranger.go before the login). The
// reader reserves the buffer that Client.Parse asks for, and a Publisher its bodies and transactions.
// A protocol calls [Conn.Reserve] for whatever else it assembles or unpacks. When the bytes in
// flight of all connections reach their share, each connection gets a ration (ration.go).
//
// Messages that are over a quota, or for a full queue with the overflow mode block-publish, wait
// between steps 2 and 3 in the connection's publishBuffer (hold.go). The reader goes on up to a
// bound, so acknowledgements and other requests overtake them.
//
// While busy readers are as many as the processors, those that publish without confirms to queues
// with lagging consumers are limited to a share of the CPU time ([Options].PublisherShare).
//
// # Concurrency
//
// One goroutine at a time uses a Channel, usually the reader. Queues deliver and confirm from
// their own goroutines. The outbox is locked after the state of deliveries or confirms. Before a
// reader waits for the cluster, it must pass on its pending blocks ([Publisher.Push]) and stop the
// clocks that run against its client ([Conn.Suspend]).
package frontend
