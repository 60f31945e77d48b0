// Package deadletter rewrites the properties of a message that leaves a queue for a dead-letter
// exchange. Each such event is called a death and is recorded in the x-death header.
//
// cluster/republish calls [Letter] once for each message, to get its new properties and routing
// keys. It then calls [Cycle] for each target queue, to drop messages that would loop forever. Both
// work on encoded properties, and preserve unrelated headers byte for byte and in order.
//
// Header names, types and field order match RabbitMQ 4.2. As in RabbitMQ 3, the history is kept
// only in the header, so it survives when a client republishes the message.
//
// The functions do no I/O, read no clock and keep no state, so they are safe for concurrent use.
// Letter and Cycle accept any x-death header that a client may have written.
package deadletter
