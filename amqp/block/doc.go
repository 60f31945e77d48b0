// Package block defines how the broker encodes messages. A record is one encoded message. A block
// is a run of records for one queue, which numbers them with consecutive offsets. The same bytes
// are passed to queues, kept in memory, written to disk and sent between nodes, so that most costs
// are paid once for a block instead of once for a message.
//
// A publishing connection encodes records with [Block.Append]. Queues and consuming connections
// walk them with [RecordLen] and [Parse]. Storage adds a checksummed header with [AppendStored] and
// verifies it with [ParseStored]. [Log] is the interface through which queues reach storage.
//
// The package does no I/O, and parsing does not allocate. A Block has one owner at a time, and its
// bytes must not change once they are shared. The memory pools ([GetArena], [NewBuffer]) are safe
// for concurrent use.
package block
