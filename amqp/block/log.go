package block

import "time"

// Desc describes a stored block. The log keeps it in the block's key, so that recovery need not
// read values.
type Desc struct {
	Base       uint64 // offset of the first record
	Count      uint32 // records
	Persistent uint32 // records with the Persistent flag; a restart discards the others
	Size       uint32 // bytes of the records
	Bodies     uint32 // bytes of the bodies
	// MinDeadline is the smallest deadline in the block, Unix milliseconds, 0 for none.
	MinDeadline int64
	// Spill marks a block that was written only to free memory. A restart discards it.
	Spill bool
}

// OpKind says what an Op does.
type OpKind uint8

const (
	// OpPut stores one block.
	OpPut OpKind = iota
	// OpReplace stores one block and deletes those in Remove, atomically (small-block merging).
	OpReplace
	// OpDelete deletes the blocks in Remove, and their Gone bitmaps.
	OpDelete
	// OpGone stores the bitmap of settled records of the block Desc.
	OpGone
	// OpMark stores the queue's delivered mark: every record below it may have been delivered
	// before.
	OpMark
	// OpState stores Records, if any, as the [State] named Desc.Base and deletes the states in
	// Remove. A small op is atomic. Only Base and Size of Desc are used. States are opaque to the
	// log, which returns them at recovery.
	OpState
	// OpBarrier stores nothing; it is done when everything submitted before it is durable.
	OpBarrier
	// OpSync is an OpBarrier that forces a sync even if the log's sync mode would not.
	OpSync
	// OpAppend adds a block to a stream; only a [StreamLog] takes it. Desc.Base must be the
	// stream's next offset, Desc.Count is the number of offsets that the block takes, at least 1,
	// and Desc.Size its length. Time must not be less than that of the block before.
	OpAppend
	// OpTrim deletes the beginning of a stream; see [TrimOp].
	OpTrim
)

// Op is one operation of a group commit. The submitter must not change it or the bytes it refers to
// until Done. The exception is Owner.Claim, which may set Desc and Records so that a block can grow
// until it is written. Before Claim, Desc.Size is a lower bound.
type Op struct {
	Kind    OpKind
	Queue   uint64
	Desc    Desc
	Records []byte // OpPut, OpReplace, OpAppend: the records, Desc.Size bytes together with Tail; OpState: Desc.Size bytes
	Tail    []byte
	Remove  []Desc
	Gone    []uint64 // OpGone: bit i of word i/64 is record Base+i
	Mark    uint64
	Time    int64 // OpAppend: when the block's last message arrived, in Unix milliseconds
	// A Lazy op triggers neither a commit nor a sync. It joins the next commit, and waits at most
	// the log's lazy interval (about 100 ms).
	Lazy bool
	// InUse says that the owner of an OpGone may still load records that Gone names; see LeanLog.
	InUse bool
	// Due, if not 0, lets a [PatientLog] hold the op back until then, by clock.Steady, because it will
	// probably be withdrawn or grow. Owner must be a [Withdrawer].
	Due   int64
	Owner OpOwner // may be nil
	// With lists ops that are stored atomically with this one. Their Owner, Lazy and With are
	// ignored.
	With []*Op

	Next *Op // owned by the log between Submit and Done
}

// Link returns the address of Next, for internal/mpsc.
func (op *Op) Link() **Op { return &op.Next }

// OpOwner receives the callbacks of an op. They run on the log's goroutines and must not block.
type OpOwner interface {
	// Claim is called once, right before the op is written, and may complete the op (see Op). If it
	// returns false the op is dropped: it is not written, and Done is not called.
	Claim(op *Op) bool
	// Done is called once the op is durable (as durable as the log's sync mode and Lazy promise),
	// or with the error that prevented it; then nothing of the op was stored.
	Done(op *Op, err error)
}

// RefusalOwner is an OpOwner whose Claim changes what later ops write.
type RefusalOwner interface {
	// Refused precedes Done if the log fails op but may store later ops of the same commit. It is
	// called before those are claimed.
	Refused(op *Op)
}

// Log is the storage of queues. Package store implements it on the local disk, and cluster/replica
// on a Raft log.
type Log interface {
	// Submit hands op to the next group commit. It never blocks. Ops of one queue take effect in
	// the order of submission.
	Submit(op *Op)
	// Load reads and verifies the records of a stored block. The caller owns the result. The error
	// wraps ErrCorrupt if the bytes are damaged or missing.
	Load(queue uint64, d Desc) ([]byte, error)
	// DropQueue deletes all data of a queue in the background, after the ops already submitted.
	DropQueue(queue uint64)
}

// PatientLog is a Log that heeds Op.Due.
type PatientLog interface {
	Log
	// CommitTime returns how long its recent commits took.
	CommitTime() time.Duration
}

// LeanLog is a Log that may store blanks and the bodies of Copied records in next to no space. Its
// Load may return blanks for records that Settled, or an OpGone without InUse, has named.
type LeanLog interface {
	Log
	// Lean reports whether it does so yet.
	Lean() bool
	// Settled names records of a stored block that nobody will ever need, for an owner that keeps its
	// bitmaps elsewhere. No op for the block may be in flight. It does not block, and a restart forgets it.
	Settled(queue uint64, d Desc, settled Settled)
}

// CopyingLog is a Log whose OpReplace writes the records a second time.
type CopyingLog interface {
	Log
	// MergeBelow returns the size in bytes below which blocks are still worth merging.
	MergeBelow() int
}

// Withdrawer owns an op with Op.Due.
type Withdrawer interface {
	// Withdrawn reports whether Claim will return false. The log may then drop the op without it.
	Withdrawn() bool
}

// Recovered is what the log knows of one queue at start-up.
type Recovered struct {
	Blocks []Desc              // by Base, not overlapping, without spilled ones
	Gone   map[uint64][]uint64 // by Base of the block: bitmap of settled records
	Mark   uint64              // delivered mark
	Clean  bool                // the log was closed cleanly, so Mark is exact and no acknowledgement was lost
	States []State             // by Base
}

// State is a small value that a queue stores beside its messages with OpState.
type State struct {
	Desc  Desc
	Value []byte
}
