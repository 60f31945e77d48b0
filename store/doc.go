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
// Badger key summarizes it, so recovery reads a block only to tell its persistent messages from its
// transient ones.
//
// Queues share the large bodies that they have in common (bodies.go), and old blocks lose their
// settled records (thin.go). Neither changes a block's key or length (lean.go).
//
// The store refuses new blocks below a minimum of free space. reserve.go explains how it survives a
// disk that fills anyway, reclaim.go how space is freed, and repair.go how damaged files are
// handled. badger_hooks.go has all that depends on Badger's log lines and call stacks, and
// badger_fields.go the private fields that it reads. On Linux the first Open also wraps unix.Mmap for
// the whole process; importing the package changes nothing.
//
// # Concurrency
//
// A Store is safe for concurrent use. Submit never blocks, and Load runs on the caller's goroutine.
// Four goroutines work in the background:
//
//   - The committer is the only writer. It writes all pending operations as one group and makes
//     them durable with one or two file syncs. Blocks that consumers are about to acknowledge wait
//     for that a moment, and are mostly never written (holdback.go). Those that nobody awaits wait too.
//   - The janitor deletes dropped queues, thins blocks and reclaims space, through the committer.
//   - The compactor merges tables.
//   - The pager releases mapped pages, so that a large backlog does not stay resident.
//
// # Durability
//
// The store syncs Badger's logs itself. Badger's own syncs would cost one per transaction and file,
// do not report failures of the value log, and skip the log of a full memtable not yet flushed. After
// a failed sync the operations wait, while the store repeats their writes (mend.go).
//
// Merging small blocks, dead-lettering and moving messages write a new copy and delete the old one.
// A power cut must not lose both, although the kernel may write back any dirty page at any time:
//
//   - The value log and the memtable's log reach the disk in any order. Open keeps the transactions
//     before the first one that is incomplete in either (torn.go).
//   - Badger syncs a table without regard to the value log. So the committer decides when a
//     memtable is replaced, and syncs both logs first (memtable.go). After a crash, Open syncs the
//     value log before Badger flushes the remaining memtables.
//   - A value-log file without live data is freed only after both logs are synced.
//
// The sync mode decides when else the logs are synced. [SyncAlways] syncs them before it completes
// any operation but those that the caller allows to wait, such as acknowledgements. A commit that
// only adds blocks syncs the value log alone, since Open can rebuild their keys (replay.go). So do most
// others, after they have listed their keys there (redo.go).
// [SyncInterval] syncs both periodically, and [SyncOS] at no other time.
package store
