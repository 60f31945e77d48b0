// Package dial opens the outgoing connections of the broker and its tools, so that they survive two
// routine faults of a network.
//
// A name server may not answer. [Names] then uses the addresses that it gave last. Each dial still
// asks it first, so a changed address takes effect at once.
//
// A firewall may forget a connection, and drop its packets from then on. Keepalive probes prevent
// that for an idle connection. A protocol without heartbeats uses [Watched], so that it notices a
// lost connection in seconds instead of minutes. A proxy can hide that loss, so a pool of connections
// also tries a new one after [ReusePatience]. [Pool] does that for HTTP.
//
// All functions and methods are safe for concurrent use.
package dial
