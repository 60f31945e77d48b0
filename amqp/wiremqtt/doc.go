// Package wiremqtt encodes and parses the packets of MQTT 3.1, 3.1.1 and 5.0, for servers and
// clients. Section numbers refer to the OASIS standard for 5.0.
//
// [Split] finds a packet in a buffer, and the Parse method of its type checks all that the standard
// demands of a single packet. Results point into the buffer, and Append functions extend the
// caller's, so nothing allocates unless it fails. Errors are [*Error] with the reason code for the
// peer. Append functions trust their arguments, and leave out what the version cannot express.
//
// The package does no I/O and has no state.
package wiremqtt
