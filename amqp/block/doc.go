// Package block defines how the broker encodes messages. A record is one encoded message. A block
// is a run of records for one queue, which numbers them with consecutive offsets. The same bytes
// are passed to queues, kept in memory, written to disk and sent between nodes, so that most costs
// are paid once for a block instead of once for a message.
//
// A publishing connection encodes records with [Block.Append]. Queues and consuming connections
// walk them with [RecordLen] and [Parse]. Storage adds a checksummed header with [AppendStored] and
// verifies it with [ParseStored]. [Log] is the interface through which queues reach storage.
//
// The package does no I/O, and parsing does not allocate. Publishing a Block hands it to the queue;
// consumers and storage then share its bytes, which must not change. The pools for building blocks
// ([GetArena]) and for large bodies ([NewBuffer]) are safe for concurrent use.
package block
