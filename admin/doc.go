// Package admin implements the gRPC admin API (proto/admin/v1), through which operators inspect and
// change a cluster. Package node creates one [Server] for each node. Its clients are brokerctl,
// other programs that speak gRPC, and the HTTP API, which calls it in the same process through
// [Server.As].
//
// # Access
//
// A Server listens on a Unix socket and, optionally, on TCP. A caller on the socket needs no login
// and may do everything. A caller on TCP logs in as a user of the broker. For each method, the
// table in rules.go names the user tag (a role, such as "monitoring") that the caller needs, and
// says whether the caller also needs permissions in the virtual host. A method that is not in the
// table is refused.
//
// # Services
//
// Each gRPC service is a type of its own, which newServices gives only what it uses. The same
// services answer operators and other nodes; a handler finds its caller in the context.
//
// # Answers
//
// The package owns no definitions and no messages. It reads users, queues, exchanges and other
// definitions from [cluster.Broker.State], passes changes to the Broker, and converts errors to
// gRPC statuses that name the invalid field.
//
// Any node answers for the whole cluster. Connections, channels, consumers and the stats of a queue
// are known only to the node that serves them. For these, the node that received the request
// queries all other nodes in parallel, with local_only set, and merges their answers. The response
// names the nodes that did not answer within [PeerTimeout]. Such queries travel over the cluster's
// own network to [PeerServices], which checks no rights, because the calling node has checked them.
//
// Stats come from counters that the broker maintains anyway, so reading them does not slow messages
// down. One goroutine samples the counters every five seconds, and keeps a bounded history in
// memory from which rates are computed. Streams of events, logs and traces have bounded buffers: a
// client that falls behind is cut off with RESOURCE_EXHAUSTED.
//
// # Concurrency
//
// Handlers run concurrently. They share the history, the recent log lines, and caches of totals and
// of the queue list, each of which synchronizes its own access.
package admin
