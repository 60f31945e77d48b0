// Package mqttstore holds what MQTT keeps for one virtual host apart from queues: retained
// messages, wills, the QoS 2 state of persistent sessions, and accepted QoS 2 messages that have
// not reached all their queues yet.
//
// The data are state values (block.State) in the Raft log of an internal quorum queue that never
// holds a message. The store therefore has that queue's failover, membership changes and repair. An
// [Engine] runs on the queue's leader for one epoch. Each node reaches it through its [Client],
// which sends the operations of all connections in batches. Reads cost no Raft entry, unless the
// leader has a reason to doubt that it still leads. Every copy of the log has the states in memory,
// so the stores of a node share a [Budget].
//
// # Exactly once
//
// A session writes its packet identifiers and its new messages in one Raft entry, so a publisher
// that reconnects to any node finds either both or neither. A connection first claims the session,
// after which the writes of earlier connections are refused.
//
// That entry also fixes each message's target queues and gives it a number. The engine sends
// committed messages to their targets in the order of these numbers, and deletes them when all have
// accepted them. What a full queue refuses, and what remains for the next leader, is sent again
// with the same numbers. A queue accepts each number once (queue.OnlyRun).
//
// # Concurrency
//
// Client and Engine are safe for concurrent use, and have goroutines only while they have work: one
// for each request in flight and each target queue, one that watches the nodes of wills, and those
// that publish wills.
package mqttstore
