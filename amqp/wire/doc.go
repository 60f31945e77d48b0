// Package wire encodes and decodes AMQP 0-9-1 frames, methods, field tables and content properties,
// in the dialect of RabbitMQ and its clients. It serves both sides of a connection: the broker uses
// it as a server and the load generator as a client.
//
// There are two layers. [ParseMethod] and [AppendMethod] represent any method as a struct that owns
// its strings. The methods that occur once per message also have parsers that do not allocate and
// whose results point into the frame ([ParsePublish], [ParseAck], [ScanProperties]), and encoders
// that append a whole frame to a buffer ([AppendDeliver], [AppendAck]).
//
// The package does no I/O, holds no state and starts no goroutine. All functions may be called
// concurrently on distinct buffers. Malformed input never causes a panic. It yields
// [ErrUnknownMethod], or an [*Error] with the reply code and text to send to the peer.
package wire
