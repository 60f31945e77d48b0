// Package backup keeps what a cluster has, definitions and messages, in a directory. [Create] and [Restore] speak with the cluster over its
// admin API (BackupService), [Open] reads a backup and [Backup.Verify] checks all of it. brokerctl is its user; the broker uses [Present] and
// [Blocks] to speak with it.
//
// # Format 1
//
//	definitions.json    RabbitMQ's definitions
//	queues.jsonl        one line of JSON for each queue, see [Queue]
//	messages/NAME       messages, up to some 16 MiB in each file
//	backup.json         what the backup is, see [Info]
//	SHA256SUMS          a checksum of each of these files, as sha256sum writes and checks them
//
// SHA256SUMS comes last and without it there is no backup. Nothing is changed once it is written. The same files in a tar, in the order in which
// they are written, are what [Create] sends down a pipe.
//
// A file of messages holds blocks as the package amqp/block stores them, each with a checksum of its own, one behind the other. The line of a queue
// says where its blocks are, and which of their messages were there at the moment of the queue: runs of offsets, in order. A run is the number of
// offsets between the run before and this one, then the number of messages times 4, plus 1 if they were delivered before, plus 2 if there is a third
// number, which is how often the delivery of each has failed, plus 2^32 for each requeue that counts
// for no limit. Numbers are varints. Blocks may hold messages that were gone at the moment.
//
// The field "held" has four varints for each run of dead letters or of messages that waited for a
// retry: its first offset, the remaining delay in milliseconds, and the reason and order of the
// deaths. A reader that ignores the field restores them as ready messages.
//
// An incremental backup has the files of messages of the one before as well, as hard links, if they hold something that is still there. So each
// backup is whole, and any can be deleted.
//
// Memory: a file of messages when it goes down a pipe, else a block; the runs of one queue; the line of each queue of the backup before.
//
// # Format 2
//
// A backup has format 2 only if its files may hold messages with an envelope (see block.Record).
// The layout is the same. Older releases refuse such a backup, and each block with an envelope.
package backup
