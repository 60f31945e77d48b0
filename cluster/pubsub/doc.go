// Package pubsub serves MQTT clients from memory alone. It delivers messages to subscribers that
// have no queue, and keeps each client id to one connection in the cluster. It writes nothing to
// Raft or to disk, parses no packets and checks no permissions.
//
// Each node has one [Hub], which package cluster creates. Package frontend/mqtt makes a [Claim] for
// each connection, and a [Subscriber] for each clean session.
//
// # The path of a message
//
// A hub holds an immutable trie of topic filters for each node, and installs these in the routing
// snapshot as a [routing.Tap]. To a publisher, each node with a matching filter is one queue. The
// subscribers' node matches the messages again, and appends references to them to each subscriber's
// backlog. Workers pass the backlogs to the connections.
//
// # Between nodes
//
// After its first client, a node keeps a connection to every other node. Its own end is a feed, and
// the other end an outlet. The feed announces filters and claims. These changes are numbered, and
// the client's request waits until all outlets that can be reached have applied its change. The
// outlet sends numbered blocks of messages, and confirms their publishers when the feed has
// accepted them. A starting node waits for the feeds of the running ones before it routes.
//
// An outlet outlives its connection by five seconds, so a feed that reconnects in time misses
// nothing. Afterwards the outlet confirms what it holds, and ends unless the node is only silent
// (linger.go). A feed that finds its outlet gone ends the reliable subscribers that may have missed
// a message.
//
// # Client ids
//
// Claims carry stamps of a hybrid logical clock, and a node evicts its claims when it sees a later
// one for the same id. A claim is granted when all reachable nodes have seen it and the evicted
// claims are released. Any claim made after that has a later stamp, whatever the wall clocks say. A
// feed announces all claims again on each connection, which resolves those made during a partition.
//
// # Concurrency
//
// Hub.mu guards filters, claims and feeds. Publishers never take it. They take the lock of the
// dispatcher or of an outlet, once per block; both come after Hub.mu. Receivers are called and
// publishers confirmed with no lock held.
package pubsub
