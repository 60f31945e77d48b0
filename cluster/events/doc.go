// Package events publishes the broker's own activity as messages, using RabbitMQ's exchange names,
// routing keys and headers. Package cluster feeds it.
//
// A [Publisher] reports events such as queue.created and connection.closed to [Exchange]
// (docs/behaviour.md 22.2) and to subscribers in the admin API. Changes of the replicated metadata
// are reported only by its Raft leader. They carry the name of the user who caused them, even
// indirectly. Connections, channels and logins are reported by the node on which they occur.
//
// A [Log], if the operator enables it, publishes the node's log lines to [LogExchange].
//
// Both are safe for concurrent use and never make their caller wait for a queue. They put items
// into a bounded buffer, which one background goroutine drains, and drop what does not fit. Neither
// builds a message while nothing listens.
package events
