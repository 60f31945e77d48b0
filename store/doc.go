// Package store keeps the messages of a node's queues on the local disk, in the Badger key-value
// store. Its unit is the block, a run of encoded messages of one queue (see amqp/block).
//
// The node opens one [Store] and passes it to its queues as their [block.Log]. Queues submit
// operations and load blocks back. The package knows nothing of exchanges, consumers or the
// cluster.
//
// # Files
//
// Badger appends large values, here blocks, to the files of its value log. Keys and small values go
// to a sorted in-memory buffer, the memtable, which has its own write-ahead log. A full memtable
// becomes an immutable file, a table. Memtable and tables together are called the tree. A block's
// key describes the block, so recovery reads no blocks except those that mix persistent and
// transient messages.
//
// Badger writes through memory maps, where a full file system kills the process. The store
// therefore refuses new blocks below a minimum of free space. reclaim.go explains how space is
// freed, and repair.go how damaged files are handled.
//
// # Concurrency
//
// A Store is safe for concurrent use. Submit never blocks, and Load runs on the caller's goroutine.
// Four goroutines work in the background:
//
//   - The committer is the only writer. It writes all pending operations as one group and makes
//     them durable with one or two file syncs.
//   - The janitor deletes dropped queues and reclaims space, through the committer.
//   - The compactor merges tables.
//   - The pager releases mapped pages, so that a large backlog does not stay resident.
//
// # Durability
//
// The store syncs Badger's logs itself. Badger's own syncs would cost one per transaction and file,
// do not report failures of the value log, and miss a memtable that was just replaced. A failed
// sync is final, because the kernel may have dropped the pages: all later operations fail until the
// node is restarted.
//
// A power cut must not lose a message that was once durable, even if it has since been merged into
// another block, dead-lettered or moved. A key depends on its value, and a deletion depends on the
// data that replaced it. Changes therefore reach the disk in this order:
//
//  1. Values.
//  2. Their keys and dependent deletions. With SyncAlways, a commit that replaces nothing syncs 1
//     and 2 in parallel, since only unconfirmed messages are at risk.
//  3. Tables. Badger syncs a table without regard to the value log, so the committer decides when a
//     memtable is replaced, and completes 1 and 2 first (memtable.go). After a crash, Open syncs
//     the value log before Badger flushes the remaining memtables.
//  4. The removal of value-log files without live data, again after 1 and 2.
//
// [SyncAlways] performs 1 and 2 before it completes an operation that must be durable, or only 1 if
// the commit just adds blocks (replay.go). [SyncInterval] performs both periodically. [SyncOS]
// performs them only before 3 and 4. The operating system may then write keys before values, so a
// power cut can lose messages that were merged, dead-lettered or moved since the last table.
package store
