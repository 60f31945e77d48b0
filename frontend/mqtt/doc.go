// Package mqtt serves MQTT 3.1, 3.1.1 and 5.0 as a [frontend.Protocol]. docs/mqtt.md describes what
// clients see.
//
// A PUBLISH becomes a record (package convert) and goes to one topic exchange through a
// frontend.Publisher, so it reaches the queues of all protocols. Its PUBACK or PUBREC is the
// confirm.
//
// The connection owns the wire: the login, the will, subscription options, topic aliases and the
// window of unacknowledged deliveries. A session brings it the messages. A clean session exists only
// in the node's memory. A kept session outlasts the connection in a queue, and a shared
// subscription is a queue with several consumers.
//
// # Concurrency
//
// A connection has one goroutine, the reader. Sessions deliver and queues confirm from other
// goroutines. All state that they share with the reader is guarded by the lock of the outbox, which
// they need anyway, so packet ids and aliases are assigned in wire order.
package mqtt
