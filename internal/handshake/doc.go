// Package handshake gives the TLS handshakes of clients a bounded share of the processors.
//
// Go's scheduler has no priorities. Thousands of handshakes that compute at once would stand in front
// of heartbeats, Raft and connected clients for seconds. So a handshake takes a [Turn] once it has read
// the client's hello, and ends it when it next uses its socket. Key exchange and signature lie in
// between, and a slow client never holds a turn. The cheaper steps that follow need none, so a
// handshake that has begun is not sent to the end of the line.
//
// Each configuration for listeners has a [Line], and the lines alternate. A crowd at the port for
// messages therefore does not lock out operators and health checks. Connections between nodes do not
// wait at all.
//
// All functions are safe for concurrent use.
package handshake
