// Package wirestomp parses and encodes the frames of STOMP 1.0, 1.1 and 1.2, and translates their
// headers to and from the message properties of AMQP 0-9-1.
//
// A frame is a command line, header lines of the form name:value, an empty line, a body and a NUL.
// The package does no I/O and allocates nothing per frame. Package frontend/stomp gives the frames
// their meaning. A [Parser] belongs to one goroutine.
package wirestomp
