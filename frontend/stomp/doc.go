// Package stomp serves STOMP 1.0, 1.1 and 1.2 with RabbitMQ's destinations and headers. [New]
// returns a frontend.Protocol for plain sockets and for WebSockets.
//
// A connection has one frontend.Channel. SEND publishes to the exchange and routing key that its
// destination names, and its receipt is a publisher confirm. SUBSCRIBE consumes from a queue, which
// it first declares and binds if the destination is an exchange. A transaction holds its frames in
// memory, and COMMIT runs them as one transaction of package frontend.
//
// The connection's reader handles all frames in order and itself waits for the cluster. Queues
// encode deliveries and receipts on their own goroutines, under the outbox's lock.
//
// As in RabbitMQ, a frame with a missing or invalid header gets an ERROR and the connection goes
// on. Any refusal by the broker, and input that cannot be parsed, ends the connection.
package stomp
