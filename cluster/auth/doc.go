// Package auth decides who a client is and what it may do.
//
// Every listener passes the client's [Credentials] to the node's [Chain], by way of package
// cluster. The chain asks each [Backend] that the secret may be meant for, and the first one that
// accepts it returns an [Identity]. [Users] serves the users and permissions in the cluster's
// metadata. [Remote] puts a cache and a timeout in front of a [Provider], such as a directory. The
// packages below this one implement the external backends.
//
// All rights belong to the identity. Its name is a label for logs, lists and the user-id message
// property, and is unique only within one backend: another backend's "admin" is not the stored user
// "admin". Callers must therefore never look up rights by name. They ask the identity, and compare
// or count identities by [Identity.Key].
//
// A login may block. A permission check blocks only if [Identity.Asks], and then only until the
// provider has first allowed that operation. Checks for stored users read the current metadata, so
// a changed permission applies to open connections at once. Work that runs on after its check, such
// as a consumer, an admin call or a link, must register with the node's [Watches].
//
// The package never changes the metadata and never closes a connection. Its types are safe for
// concurrent use, unless noted.
package auth
