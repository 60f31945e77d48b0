// Package quota decides when the publishers of a vhost or user may go on. It knows nothing of
// messages or sockets: package frontend presents a [Load] and holds the messages back while it is
// told to wait. Package cluster sets the limits, calls [Ledger.Tick] and carries the reports between
// nodes.
//
// No node coordinates the others, and no publisher waits for another node. Each node reports its
// complete usage, and forgets a report that is not renewed. The share of a lost node thus passes to
// the others, and each side of a partition gets the whole quota.
//
// # Rates
//
// Each node has a token bucket for each rate, which fills at the node's share. A node that holds no
// publisher back keeps what it uses. The others divide the rest by their numbers of waiting
// connections. Reports are late, so the cluster can exceed a rate for a moment; it makes up for
// that afterwards. Within a node, the connection that has had the least goes first.
//
// # Stored bytes
//
// Each node measures the queues that it leads. Between measurements a node admits only its part of
// the free space, so fast publishers cannot run far past the limit. Workers, which publish while
// they hold deliveries, have a reserve above the limit: they may be unable to acknowledge, and so
// to free space, before their own message is confirmed.
//
// # Concurrency
//
// A Ledger and its Tenants are safe for concurrent use. A [Client] and its loads are not.
package quota
