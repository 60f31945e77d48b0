// Package cluster implements the broker's operations: declaring, binding, finding and deleting
// exchanges and queues, and managing vhosts, users, policies and limits. The protocol front ends
// and the admin API call it. It reads no client sockets and stores no messages.
//
// Each node has one [Broker]. A client connection opens an [Access], which is one authenticated
// identity's view of one virtual host. Access makes RabbitMQ's checks in RabbitMQ's order and with
// its reply texts, because applications match on them. Its errors are [*wire.Error] values, and the
// comments here refer to them by AMQP reply code, such as 404. Where one code has several meanings,
// the error carries a cause for errors.Is, such as [wire.ErrLimit].
//
// # Where things are
//
// The Broker starts and stops the node's part of the cluster (broker.go), applies each new state of
// the metadata (apply.go), and creates the engines (engine.go). Features with state of their own
// are separate types, which the Broker's methods of the same names return:
//
//   - [Admin] changes vhosts, users, policies, limits and topology for an operator (admin*.go).
//   - [Authors] decides with whose rights shovels and upstreams run (authors.go).
//   - [Records] keeps the audit trail, the history of messages and the ledger of losses (records.go,
//     audit.go, losses.go).
//   - [Undo] keeps messages that have left their queues, for undo and replay (undo*.go).
//   - [MQTT] has the subscriptions of clean sessions, the vhosts' stores and the wills (mqtt*.go).
//
// Add a client's request to Access, and an operator's to Admin. Give a new feature a type of its
// own, and hand it what it needs in Broker.openParts. That is usually the core (core.go), and not
// the Broker. What a queue does with its messages belongs in package queue. This package only
// resolves the queue's arguments and policies to settings (policies.go), and passes those on.
//
// # How a change is made
//
// All definitions live in the metadata, a state machine that Raft replicates to every node (package
// meta). An operation validates its request against the current state and proposes a command, which
// is validated again when it is applied. Each node then updates what it derives from the metadata:
//
//   - its routing snapshot (package routing);
//   - its engines. An engine (package queue) holds one queue's messages and consumers, and runs on
//     one node, the queue's leader. Clients on any node reach it through a [queue.Handle];
//   - its connections: those of a deleted vhost or user are closed.
//
// The operation returns once all reachable nodes have applied the change, so a client can use a new
// queue through any node. Before a node reports a name as missing, it catches up with the
// metadata's Raft leader.
//
// Package membership tracks the nodes and submits proposals, package leadership decides where
// engines run, and package auth checks logins and permissions. A run is the time from a node's
// start until it stops or is declared dead. Non-durable queues are deleted when the run that owns
// them ends.
//
// # Concurrency
//
// The Broker, its parts and Access are safe for concurrent use. Routing and permission checks take
// no lock and never wait for Raft. An identical redeclare proposes nothing. Changes are applied on
// Raft's state machine goroutine, which must never wait for an engine; such work goes to background
// goroutines that [Broker.Close] waits for.
package cluster
