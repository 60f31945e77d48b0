package block

import "fmt"

// StreamLog is the storage of streams, which cluster/replica implements. A stream is a sequence of
// blocks with dense offsets. The log does not look into a block, and neither joins nor splits one.
// A stream to which nothing was submitted is empty, and its next offset is 0.
//
// The methods are safe for concurrent use and see committed operations only, at the latest when
// their Done is called. ReadStream and the seeks may wait for the disk; the others never do.
type StreamLog interface {
	// Submit is Log.Submit for OpAppend, OpTrim, OpState and OpBarrier. After an op has failed, all
	// later ones fail.
	Submit(op *Op)
	// DropQueue deletes a stream, after the ops already submitted.
	DropQueue(queue uint64)
	// Recovered returns the stream's States. The other fields have no meaning for a stream.
	Recovered(queue uint64) *Recovered
	// StreamBounds returns the extent of a stream.
	StreamBounds(queue uint64) StreamBounds
	// ReadStream appends to blocks the block that holds offset from, or the stream's first offset
	// if that is higher, and the blocks after it up to about limit bytes. It appends none only at
	// the end of the stream. The blocks are verified and read-only. They are valid until the caller
	// calls Done on the Buffer, which may be nil.
	//
	// A *DamageError means that the first block is damaged. Any other error may be transient.
	ReadStream(queue, from uint64, limit int, blocks []StreamBlock) ([]StreamBlock, *Buffer, error)
	// SeekOffset returns the place of an offset. Like the other seeks, it returns no place before
	// the stream's first offset or after its next one.
	SeekOffset(queue, offset uint64) (StreamPlace, error)
	// SeekTime returns the start of the first block whose Time is at least t.
	SeekTime(queue uint64, t int64) (StreamPlace, error)
	// SeekBytes returns the start of the first block from which the stream has at most keep bytes.
	SeekBytes(queue uint64, keep int64) (StreamPlace, error)
}

// StreamBlock is a block of a stream, as it was appended.
type StreamBlock struct {
	First   uint64 // offset
	Count   uint32 // offsets
	Time    int64  // Op.Time
	Records []byte // Op.Records followed by Op.Tail
}

// StreamBounds is the extent of a stream, which holds the offsets from First to before Next. Next
// and LastTime outlive the messages.
type StreamBounds struct {
	First, Next uint64
	// LastBlock is the first offset of the last block, but at least First.
	LastBlock uint64
	// FirstTime and LastTime are the times of the first and the last block.
	FirstTime, LastTime int64
	// Bytes is the size of the blocks, with StreamBlockOverhead for each.
	Bytes int64
}

// StreamBlockOverhead is the number of bytes that storage adds to a block of a stream.
const StreamBlockOverhead = 32

// StreamPlace is an offset together with the block that holds it. At the end of a stream, Time is
// that of the last block.
type StreamPlace struct {
	Offset   uint64
	Time     int64 // of the block
	Position int64 // bytes that were ever appended before the block
}

// TrimOp returns an op that deletes the offsets before first, which a seek has returned. It has no
// effect if they are deleted already. If first.Offset is above the stream's next offset, the other
// fields are ignored: the stream becomes empty and continues there, as a restored copy must.
func TrimOp(queue uint64, first StreamPlace) *Op {
	return &Op{Kind: OpTrim, Queue: queue, Desc: Desc{Base: first.Offset}, Mark: uint64(first.Position), Time: first.Time}
}

// DamageError reports that the offsets from First to before Next of a stream cannot be read on this
// node. It wraps ErrCorrupt.
type DamageError struct {
	Queue       uint64
	First, Next uint64
	File        string
	// Repairable is true if the stream has other members, so that a later read may succeed.
	Repairable bool
	// Everywhere is true if a read has asked all members, and none has the offsets.
	Everywhere bool
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("offsets %d to %d are damaged in %s", e.First, e.Next-1, e.File)
}

func (e *DamageError) Unwrap() error { return ErrCorrupt }
