// Package auth decides who a client is and what it may do.
//
// Every listener (AMQP, the gRPC admin API, HTTP) passes the client's [Credentials] to the node's
// [Chain], by way of package cluster. The chain asks each [Backend] in turn, and the first one that
// accepts them returns an [Identity]. The only backend so far is [Users], which serves the users
// and permissions stored in the cluster's replicated metadata.
//
// All rights belong to the identity. Its name is a label for logs, lists and the user-id message
// property, and is unique only within one backend: another backend's "admin" is not the stored user
// "admin". Callers must therefore never look up rights by name. They ask the identity, and compare
// or count identities by [Identity.Key].
//
// A login may block, because password hashes are slow on purpose. A permission check never blocks,
// because it runs on the goroutine that reads a connection. Checks for stored users read the
// current metadata, so a changed permission applies to open connections at once.
//
// The package never changes the metadata and never closes a connection. All its types are safe for
// concurrent use.
package auth
