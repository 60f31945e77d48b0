// Package transport moves bytes between clients' sockets and package frontend. It handles
// listening, TCP options, the PROXY protocol, TLS and WebSockets, and parses no messaging protocol.
//
// [Listeners] accepts sockets, and [NewConn] gives each an [Input] and an [Outbox]. Both batch
// their system calls and borrow their buffers from pools, so an idle connection holds no buffer and
// no goroutine for writing.
//
// One goroutine per connection, the reader, uses the Input. Any goroutine may append to the Outbox,
// and none waits for the client by doing so. The outbox never refuses bytes for lack of room:
// senders must check how full it is, for example with [Outbox.Admit] before deliveries.
package transport
