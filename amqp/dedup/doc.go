// Package dedup remembers recent messages so that a queue or an exchange can drop duplicates.
//
// The publisher identifies a message by a header, its message ID or its correlation ID. Only a
// 16-byte hash of that value, the [Key], is kept. A [Window] holds the most recent keys, limited by
// count and age; a duplicate does not refresh its key. A [Journal] persists a Window in the queue's
// storage.
//
// A key must become durable together with its message or after it. Otherwise a crash could lose the
// message and keep the key, and the publisher's retry would be dropped.
//
// # What counts as a duplicate
//
// By default a queue compares a message with the latest 100,000 that it still holds. A queue with
// x-cache-size or x-cache-ttl, and every exchange, compares it with the last x-cache-size messages
// (default 100,000) of the last x-cache-ttl milliseconds, consumed or not. A message without an
// identifying value always passes. Refused, returned and rolled-back messages are not remembered.
//
// # Concurrency
//
// Window and Journal have no locks and read no clock; amqp/queue uses them from one goroutine at a
// time. A [Sequencer] wraps both for an exchange, to which many channels publish at once, and is
// safe for concurrent use.
package dedup
