// Package records keeps what the broker knows of its own past, such as the audit trail, in ordinary
// replicated streams.
//
// The streams belong to no vhost and share one Raft group, which the first record creates. Users
// and operators see neither, and no operation on the cluster waits for them (see meta.State).
//
// A [Store] appends to the streams and reads them, on any node. A [Writer] batches small entries
// for callers that must not wait, and accounts for those that are lost. When its buffer or its
// streams are full, the tenant with the most bytes there loses first. Both are safe for concurrent use.
package records
