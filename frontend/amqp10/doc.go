// Package amqp10 serves AMQP 1.0 on top of package frontend, with RabbitMQ's addresses and
// management requests. Package node calls [New]; docs/amqp10.md is the manual.
//
//	AMQP 1.0               package frontend
//	session                Channel; a delivery id is its tag minus one
//	link from the client   Publisher (type inbound)
//	link to the client     Consumer with a CreditSource (type outbound)
//	transaction            a Publisher in ModeTx, which also holds the settlements
//
// The server uses the client's channel numbers and link handles for its own frames. Package convert
// turns a message into a record that all protocols can read, with an envelope that restores it.
//
// # Concurrency
//
// One goroutine at a time owns a session with its links. That is the connection's reader, until a
// frame needs an answer from the cluster: a worker then takes over, so that other sessions go on.
// The exception is a connection whose transactions span sessions, see span.go.
//
// Queues deliver and confirm from their own goroutines. The lock of the outbox guards all that they
// share with the owner, so credit and windows change in the order of the frames on the wire.
package amqp10
