// Package segment stores the blocks of streams in files. Package cluster/replica opens one [Store]
// for each Raft group of streams, and writes committed blocks to it.
//
// # Layout
//
// A stream is a sequence of frames, each a block behind a checksummed header. A frame's position is
// the number of bytes that were ever appended before it, and is the same on all members of a group.
// A segment file holds a fixed range of positions, so a position names its file, and a frame may
// continue in the next one.
//
// A file starts with a sparse index, which has a slot for each 512th of the file. The slot holds
// the [Mark] at the end of the frame that covers the last byte of that part. A seek is a binary
// search over the slots of all files, followed by a short walk over headers.
//
// # Crashes and damage
//
// The bytes at a position never change, so a write may be repeated, and ranges may be written in
// any order. Appending, copying from another member and repairing are thus the same operation. The
// Store does not know which ranges are valid: its owner records that after [Store.Sync], and passes
// a valid range to each read. Opening reads no file.
//
// Every read verifies what it returns. Checksums cover the stream and the position, so a file under
// the wrong name counts as damaged. A damaged block costs that block, a damaged header the blocks
// up to the next slot, and a damaged slot only time.
//
// # Costs
//
// Memory does not depend on the length of a stream. Files are open only during a call. Reads and
// writes use the page cache; a writer without readers releases it with [Store.EvictBehind].
package segment
