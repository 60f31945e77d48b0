// Package backup saves the definitions and messages of a running cluster to a [Folder], and
// restores them. [Create] and [Backup.Restore] talk to the cluster through the admin API
// (BackupService), and never touch a node's files. [Open] reads a backup, and [Backup.Verify]
// checks all of it. brokerctl calls these functions. The broker's side of the service uses only
// [Present], [Blocks] and [Offsets].
//
// Queues are saved one after the other, in the caller's goroutine. Each queue is a snapshot of one
// instant, but different queues have different instants.
//
// # What a backup keeps
//
// It keeps the objects that last meta.ThroughBackup: all definitions but exclusive and server-named
// queues, and the stores of exchanges and of MQTT. Of each queue it keeps the pause, the undo guard, the
// deduplication keys, and all unacknowledged messages with their state: redelivery, counts, retry
// time, annotations and death. It keeps nothing that describes one cluster, such as nodes, placement,
// records and the messages in undo. TestWhatLasts checks this, and writes it out in docs/reference/what-lasts.md.
//
// # Series
//
// A [Series] may hold the backups of several clusters, because the nightly job goes on when a lost
// cluster is rebuilt. Each backup therefore has its [Origin]. [Choice] and [Series.Prune] go by that,
// and by whether a backup is complete.
//
// # Format 1
//
//	definitions.json   users, queues, exchanges and so on, in RabbitMQ's JSON
//	queues.jsonl       one line of JSON for each queue, see [Queue]
//	messages/NAME      messages, about 16 MiB in each file
//	backup.json        a description of the backup, see [Info]
//	SHA256SUMS         a checksum of each file above, in the format of sha256sum
//
// SHA256SUMS is written last: a directory without it is not a backup. No file changes once it is
// written. [CreateTar] writes the same files to a tar archive.
//
// A message file is a sequence of blocks. A block is a batch of consecutive messages of one queue,
// with its own checksum (see amqp/block). Each message has an offset, which is its sequence number
// in the queue. A block may contain messages that had left the queue before the snapshot. The
// queue's line therefore records both where its blocks are and, in the field "present", which
// offsets were in the queue. That field is a list of runs of consecutive offsets, in ascending
// order. A run has two or three varints:
//
//  1. The number of offsets between the previous run and this one.
//  2. The number of messages times 4, plus 1 if they were delivered before, plus 2 if a third
//     varint follows.
//  3. The number of failed deliveries of each message, plus 2^32 for each requeue that does not
//     count toward the delivery limit.
//
// The field "held" describes the runs that were waiting to be dead-lettered or retried. It has four
// varints for each: the first offset, the remaining retry delay in milliseconds, the dead-letter
// reason, and the position in the order of dead-lettering. A reader that ignores the field restores
// these messages as ready.
//
// The field "corrections" has two varints for each run whose delivery count differs in AMQP 1.0: the
// first offset, and the difference as an unsigned number of 32 bits. "annotations" has the encoded maps
// that consumers have added, by offset; a restore makes them a part of their messages.
// "undo_guard_seconds" is the age of a meta.UndoGuard, which begins anew. Older releases ignore all three.
//
// The field "keys" has the deduplication keys of a queue with x-cache-size or x-cache-ttl, or of an
// exchange, oldest first: 16 bytes of hash, and the time of arrival in Unix milliseconds as 8 bytes,
// little-endian. Without the field, a queue gets the keys of its messages.
//
// If altered queues or exchanges accept former arguments, or converted queues their former type, the
// file former-arguments.json lists them as adminv1.SavedFormerArguments. Older releases ignore it.
//
// An incremental backup links or copies the message files of the previous backup that it still needs.
// Every backup is therefore complete, and any one can be deleted.
//
// # Format 2
//
// A backup has format 2 only if its files may hold messages with an envelope (see block.Record).
// The layout is the same. Older releases refuse such a backup, and each block with an envelope.
//
// # Format 3
//
// A backup has format 3 if it holds a stream. The line of a stream has the field "stream", with its
// first and next offset, stored offsets and publisher sequences. Its records are saved as they are
// stored, so one may take several offsets (see amqp/stream).
//
// # Memory
//
// Create holds the definitions, one block, the runs and keys of one queue, and the queue lines of
// the previous backup. For a tar archive or object storage, it also buffers each file until it is
// complete. Verify holds one block, and the queue lines without their keys.
package backup
