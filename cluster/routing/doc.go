// Package routing finds the queues that receive a published message.
//
// A [Snapshot] is an immutable view of all vhosts, exchanges, queues and bindings. Package cluster
// feeds each change of the replicated metadata to a [Builder] and stores the resulting snapshot in
// a [Table]. Snapshots share their unchanged parts, so a change costs O(log n). Publishers load the
// current snapshot and call [VHost.RouteMessage].
//
// Some exchanges own queues that clients cannot see. A store holds an exchange's delayed messages
// or its recent history. A sequencer receives everything published to a deduplicating exchange and
// forwards what is not a duplicate. A [Tap] leads to subscribers that have no queue.
//
// Routing allocates only to grow the caller's buffer or to fill a cache. Direct and topic exchanges
// cache the queues for each routing key until one of their bindings changes (see BenchmarkRoute).
// Callers may cache routes too: two snapshots hold the same *VHost exactly if nothing in that vhost
// changed.
//
// The package delivers no messages, validates no changes, and knows nothing of permissions or
// durability. One goroutine at a time may use a Builder. Any number may use a snapshot, without
// locks and for as long as they like.
package routing
