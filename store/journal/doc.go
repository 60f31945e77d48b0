// Package journal keeps the Raft logs of all groups of a node in one place: files that are written before and used again, with one
// write and one sync for everything that is ready. A [Log] is the part of one group, and implements raft.LogStore and raft.StableStore.
//
// cluster/replica opens one Journal per node and gives each group its Log. The package knows nothing of what the entries mean.
//
// # Goroutines
//
// All methods are safe for concurrent use. One goroutine, the writer, owns everything that is written. It takes what was submitted,
// writes and syncs it, and then tells those who wait. While it does, the next group comes together.
//
// # Files
//
// A file has a header, which is never written again, and records behind it. Space for a file is written and synced before it is used,
// so that a sync has no metadata to write. A file begins with a checkpoint, which has the small states of all groups and says which files
// are needed; its last record closes it. Files that no group needs are used again. Writes bypass the page cache where they can, see osFile.
//
// A record has the number of the write that it was part of, and where in the file that write began. One write is under way at a time. So
// when a start finds a damaged record, it knows what happened:
//
//   - Nothing behind it belongs to a later write: the power was cut within the last one, of which nobody was told. The log ends there.
//   - A record behind it belongs to a later write: the damaged one was synced, and is lost. Open refuses that with [ErrDamaged].
//
// What users write cannot look like a record: checksums begin with the journal's id, which nobody else knows.
//
// A failed write or sync is final, because the kernel may have dropped what it could not write: everything fails until the journal is opened
// again. Open writes the last write once more, in case only the page cache has it.
//
// # Memory
//
// The last 4 MiB of each log are in memory, older entries are read from the files. Each entry costs 24 bytes beside that.
//
// # What is still plain
//
// A start reads all files that are needed, to check them, mostly from the disk. A group that keeps an entry keeps all
// files since ([Log.Span]), until it has its entries written again ([Log.Move]).
package journal
