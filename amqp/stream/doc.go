// Package stream implements one stream: a log of messages that reading does not remove.
//
// A [Stream], also called an engine, exists only on the node that leads the stream, for one epoch.
// It is a queue.Handle, so publishers and consumers reach it as they reach a queue. All else is a
// [Request]. The messages are in a block.StreamLog, and the engine's memory does not depend on how
// many there are.
//
// # Writing
//
// Offsets count from 0, and only [Stream.Skip] leaves a [Gap].
// A packed record ([Packed]) takes one offset for each of its
// messages, and any other record takes one. All records of a block have the same time of arrival,
// which never decreases, so a search for a block by time is exact for messages too.
//
// Two kinds of duplicate are confirmed but not stored: what a node resends after a change of leader
// (queue.Senders), and what a named publisher sends with an id that is not above its last. Both
// kinds of number are stored atomically with the messages, and outlive them.
//
// # Reading
//
// A consumer (queue.Reading) is a cursor with a goroutine of its own, which reads committed blocks
// from the node's [Cache] or else from the log. Publishers and other readers do not wait for it.
// For a consumer that does not accept packed records, the cursor expands them to ordinary records
// and filters message by message. Other consumers get a packed record if any entry matches.
//
// # Retention
//
// A timer trims the log by age and size, whether or not messages arrive. Readers also check the age
// themselves, so a message that is too old is never delivered.
//
// # Concurrency
//
// All methods of Stream are safe for concurrent use. One mutex guards the engine. It is not held
// while the engine reads from disk or calls a publisher or consumer.
package stream
