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
// A file has a header, which never changes, and records behind it. Space for a file is written and synced before it is used,
// so that a sync has no metadata to write. A file begins with a checkpoint, which has the small states of all groups and says which files
// are needed; its last record closes it. Files that no group needs are used again. Writes bypass the page cache where they can, see osFile.
//
// The disk must write a sector of 512 bytes whole or not at all, and must not harm other sectors
// when the power fails. An append rewrites the synced bytes of its first 4 KiB block unchanged, and
// the header if that is the first block. What a disk destroys there all the same is found as damage.
//
// # Damage
//
// A record has the number of its write, and where in the file that write began. One write is in
// flight at a time. A start that finds a bad record takes it for a torn last write only if no record
// of a later write follows, and the witness (witness.go) does not know it as synced. Anything else
// is damage: Open keeps what was written before (salvage.go), and [Journal.Loss] reports it.
// [Journal.Scrub] finds damage while the journal is open.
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
