// Package stream serves RabbitMQ's stream protocol as a [frontend.Protocol]. Package
// amqp/wirestream describes the frames, and package amqp/stream is the engine behind them.
//
// Any node serves any stream: its handle forwards to the leader and hides a change of leader. So a
// node names itself as the leader of every stream, under the address that the client most likely
// dialled (see advertise.go).
//
// # Messages
//
// The entries that one read brings for a publisher become one packed record, which is stored and
// confirmed as a whole. A subscription gets that record as one chunk: a header, followed by the
// stored bytes with the stored checksum. Messages are not parsed on either way, except that a
// sub-batch is decompressed once to verify it. Records of other protocols are converted to AMQP 1.0
// for each delivery.
//
// # Concurrency
//
// The connection's reader handles all commands in order, and waits for the cluster where a command
// needs it. Only offsets are stored in the background. Streams deliver and confirm from their own
// goroutines, and pass everything else to the reader. conn.mu is locked after the outbox.
package stream
