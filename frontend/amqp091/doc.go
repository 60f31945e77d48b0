// Package amqp091 implements AMQP 0-9-1, with RabbitMQ's extensions and error texts, as a
// [frontend.Protocol]. Package node passes the result of [New] to the node's frontend.Server.
//
// The package performs the handshake, parses and encodes frames, keeps the state of channels, and
// turns methods into calls of package frontend. Routing, batching, limits and stats happen there.
//
// # Concurrency
//
// A connection's reader goroutine parses frames in place and handles the methods that need no
// answer from elsewhere: publish, ack, nack, reject, qos and the like. A method that waits for Raft
// or a queue runs on a temporary goroutine of its channel. Later frames of that channel are
// buffered, up to a limit, and handled by the same goroutine. So each channel keeps its order, and
// a waiting channel does not stall the others.
//
// Any method with an answer moves to that goroutine while the client is not reading, or while an
// earlier message may still be returned, because the return must precede the answer.
package amqp091
