// Package wirestream is the frame codec of RabbitMQ's stream protocol. Package frontend/stream
// serves the protocol with it, and package client below speaks it for load and fault tests.
//
// A frame is a 32-bit length, a 16-bit key, a 16-bit version and the command's fields, all
// big-endian. A request begins with a correlation id. Its response has the same key with the
// [Response] bit, the same correlation id and, except for Metadata, a [Code].
//
// Messages travel as entries. An entry is one message, or a sub-batch of several that may be
// compressed. Publish frames put a publishing id before each entry; Deliver frames carry a run of
// entries, the chunk. The package does not look inside messages.
//
// Nothing here does I/O. Parsed byte slices point into the input. The functions for publishes and
// deliveries do not allocate.
package wirestream
