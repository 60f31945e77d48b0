// Package wire10 encodes and decodes the type system of AMQP 1.0 (part 1 of the OASIS standard) and
// the sections of a message (part 3). RabbitMQ's stream protocol carries messages in this form.
//
// [Parse] validates one value, with everything nested in it, and returns a [Value] that points into
// the input. The methods of a Value then read it without further errors. [ParseMessage] does the
// same for a message. Encoders append to a buffer and choose the shortest encoding. A list or map
// is written between [Begin] and [EndList], [EndFields] or [EndMap].
//
// [ParseFrame] reads a frame of the transport (part 2). Each performative is a struct with the
// methods Decode and Append, for clients and servers alike. Its Values and byte slices point into
// the frame; only names, termini and errors are copied.
//
// Values allocate nothing, so a declared size or count costs no memory. The work of parsing is
// linear in the input, and nesting is limited to [MaxDepth]. Text is not checked for valid UTF-8.
// The package does no I/O and holds no state.
package wire10
