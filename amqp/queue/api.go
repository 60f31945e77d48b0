package queue

import (
	"errors"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
)

// Errors that a Handle returns. The cluster turns them into AMQP errors with the texts that clients know.
var (
	ErrGone         = errors.New("queue is gone")            // deleted, or its node is going down
	ErrExclusiveUse = errors.New("queue in exclusive use")   // 403: an exclusive consumer is there, or asked for beside others
	ErrInUse        = errors.New("queue in use")             // 406: if-unused
	ErrNotEmpty     = errors.New("queue not empty")          // 406: if-empty
	ErrUnavailable  = errors.New("queue leader unavailable") // the node that leads the queue cannot be reached
)

// Handle is a queue as channels and the cluster use it, wherever its leader is. All methods are safe for concurrent use.
// Publish and Settle never block and keep the order of calls from one goroutine.
type Handle interface {
	// ID is unique among all queues that ever existed in the cluster.
	ID() uint64
	// Publish gives a block to the queue.
	Publish(p *Publication)
	// Settle acknowledges, drops or requeues deliveries.
	Settle(s *Settlement)
	// Consume attaches c. Errors: ErrGone, ErrExclusiveUse. After return deliveries may come at any time.
	Consume(c *Consumer) error
	// Cancel detaches c; when it returns no more deliveries come. Unsettled ones stay unsettled.
	Cancel(c *Consumer)
	// Wake tells the queue that c's receiver has room again (see Receiver.Reserve).
	Wake(c *Consumer)
	// Get takes one message. ok is false when none is ready. With noAck it is settled at once, otherwise the caller must
	// settle piece.First later. remaining is the number of ready messages left.
	Get(noAck bool) (piece Piece, remaining int, ok bool, err error)
	// Purge removes all ready messages and returns their number. No restart brings them back, unless there is an error.
	Purge() (int, error)
	// Touch tells a queue that expires when unused that it is being used.
	Touch()
	// Status reports counts.
	Status() (Status, error)
	// PrepareDelete checks the conditions and holds the queue still: what arrives from now on waits until Drop or Resume. It
	// returns the number of ready messages. Errors: ErrGone, ErrInUse, ErrNotEmpty.
	PrepareDelete(ifUnused, ifEmpty bool) (int, error)
	// Resume ends PrepareDelete when the deletion could not be agreed on.
	Resume()
	// Drop ends the queue: its consumers are told, waiting publishers answered, its messages deleted. An engine does not wait for that. Other
	// handles may wait for deliveries and publications that are under way.
	Drop()
}

// Status is a snapshot of a queue's counters.
type Status struct {
	Ready, Unacked int // messages
	Delayed        int // messages that wait for their next delivery, see Settings.Retry
	// Letters are the messages that were given up and wait to be sent to queues of other nodes, because those cannot be reached or
	// because there are many.
	DeadLetters int
	Consumers   int
	Resident    int64 // bytes of message memory
}

// Publication is a block on its way into a queue.
type Publication struct {
	Block block.Block
	// Buffer is what Block.Tail is in. It is given to the queue, which is done with it when it has the message no more; nil if the garbage collector
	// sees to it.
	Buffer *block.Buffer
	// Batch is counted down when the block is safe (see Batch). May be nil.
	Batch *Batch
	// Seqs are the publish sequence numbers of the records, only when they are not Batch.First, Batch.First+1, ...
	Seqs []uint64
	// Source is what removes the records from where they come from. It is stored in one transaction with them if they are stored.
	Source []*block.Op
	// Letters says that the publisher keeps the records until Batch is done. A queue that was stopped never counts Batch down then.
	DeadLetters bool
	// Origin says which messages of their sender these are, so that none is taken twice; nil if that is not known. They have a Batch then.
	Origin *Origin
	// Again says that the publisher of dead letters sends them again when Batch is lost.
	Again bool
	// Flow gets the block's size back once the queue no longer holds it against the publisher. May be nil.
	Flow Flow
	// Inline lets an idle queue take the block, and deliver it, before Publish returns. The caller must not hold a lock that Batch,
	// Flow or a Receiver needs.
	Inline bool

	// fresh are the keys of the records that the queue has to note with their offsets or durably, nil if there are none.
	fresh *freshKeys
	// numbers say what the log notes with the records; nil unless the queue is replicated and Origin is set.
	numbers *numbers
}

// Refuse is Batch.Refuse for the records of p with these indexes.
func (p *Publication) Refuse(indexes ...uint64) {
	seqs := make([]uint64, len(indexes))
	for n, i := range indexes {
		if p.Seqs != nil {
			seqs[n] = p.Seqs[i]
		} else {
			seqs[n] = min(p.Batch.First+i, p.Batch.Last) // the batch of a transaction counts as one message
		}
	}
	p.Batch.Refuse(seqs...)
}

// Flow is a publisher's budget of bytes in flight. Its methods must not block.
type Flow interface {
	// Done gives some of the budget back. A queue that wants the publisher to wait for longer takes more first: a negative number.
	Done(bytes int)
	// Behind says whether the queue that takes a publication has much more than its consumers can take now. It must not block, and comes
	// before the Done of that publication.
	Behind(bool)
}

// Batch is what one channel published in one read chunk: the publish sequence numbers [First, Last]. Every Publication that
// carries it is counted by Add before it is pushed.
type Batch struct {
	First, Last uint64
	// Complete is called once, by the goroutine that counts the batch down to zero: a queue's runner, the committer, or a link. It must not block.
	Complete func(*Batch)
	// Completed is for the use of the batch's maker.
	Completed bool

	pending atomic.Int32
	refused atomic.Pointer[[]uint64]
	lost    atomic.Bool
	unkept  atomic.Bool
}

// Add counts one more Publication.
func (b *Batch) Add() { b.pending.Add(1) }

// Done counts one Publication down.
func (b *Batch) Done() {
	if b.pending.Add(-1) == 0 && b.Complete != nil {
		b.Complete(b)
	}
}

// Refuse records that the messages with these sequence numbers must be nacked. Call it before Done.
func (b *Batch) Refuse(seqs ...uint64) {
	for {
		old := b.refused.Load()
		var next []uint64
		if old != nil {
			next = append(next, *old...)
		}
		next = append(next, seqs...)
		if b.refused.CompareAndSwap(old, &next) {
			return
		}
	}
}

// Lose records that the leader of a queue could not be reached, so that the messages that it was to get are refused. Call it before
// Done.
func (b *Batch) Lose() { b.lost.Store(true) }

// Lost says whether messages were refused for want of a link to their queue's leader.
func (b *Batch) Lost() bool { return b.lost.Load() }

// SetUnstored records that a queue could not store messages, see Unstored. Call it before Done.
func (b *Batch) SetUnstored() { b.unkept.Store(true) }

// Unstored says that a queue could not store messages: its log failed, or it was stopped. A sender that still has them must keep
// them, though a queue whose log failed may deliver them as long as its node runs.
func (b *Batch) Unstored() bool { return b.unkept.Load() }

// refuseAll records that every message of the batch must be nacked.
func (b *Batch) refuseAll() {
	seqs := make([]uint64, 0, b.Last-b.First+1)
	for s := b.First; s <= b.Last; s++ {
		seqs = append(seqs, s)
	}
	b.Refuse(seqs...)
}

// Refused returns the sequence numbers to nack, unordered and possibly repeated.
func (b *Batch) Refused() []uint64 {
	if p := b.refused.Load(); p != nil {
		return *p
	}
	return nil
}

// Outcome is what happens to a delivery.
type Outcome uint8

const (
	Ack     Outcome = iota // consumed
	Drop                   // rejected without requeue: dead-lettered or dropped
	Requeue                // back to its old position, but see Settings.RequeueToBack
	Return                 // back to its old position as if it had not been delivered: the consumer never saw it
	Release                // Requeue by a consumer that has nothing against the message, see Settings.Retry
	Cut                    // Requeue because the consumer's node cannot be reached: that is no failed delivery
	Abandon                // Requeue because the channel was closed; older releases take it for Requeue
)

// Range is the offsets [First, Last].
type Range struct{ First, Last uint64 }

// Settlement settles deliveries of one consumer, or of basic.get when Consumer is nil. Ranges must not be changed after
// the call.
type Settlement struct {
	Handle   Handle // the queue, for the use of the settlement's maker
	Consumer *Consumer
	Outcome  Outcome
	Ranges   []Range
	// Returns says that a queue that moves is to give the settlement back instead of answering it, see Estate.
	Returns bool
	// Inline is as in Publication.
	Inline bool
	// Done, if set, is called when the settlement is as durable as a confirm (tx.commit), or cannot be. It must not block.
	Done func()
	// Failed, if set, is called before Done if the settlement has taken effect but a restart may undo it, and, even without Done, if
	// it has none because the queue took the deliveries back when the link to its leader was lost. It must not block.
	Failed func(error)
}

// Piece is a run of records of one block: Count records with offsets First, First+1, ... Records starts at the first of them.
type Piece struct {
	Records     []byte        // encoded records, at least Count of them
	Tail        []byte        // body of the only record, see block.Block
	Buffer      *block.Buffer // of Tail, or nil. The receiver has it, and may be done with it
	First       uint64
	Count       int
	Bytes       int // encoded bytes of the Count records, Tail included
	Redelivered bool
	Failures    uint32 // x-delivery-count of each of the records, 0 if the queue does not count
}

// Consumer is one basic.consume. The fields are set before Consume and not changed afterwards, except by the queue.
type Consumer struct {
	Tag       string
	NoAck     bool
	Exclusive bool
	Priority  int32
	Prefetch  int // messages, 0 for no limit
	Receiver  Receiver
	// Shared is the prefetch limit of the channel, nil for none. The queue applies it to a RemoteReceiver.
	Shared *SharedPrefetch
	// Returning says that the consumer was attached before the queue had this leader, or before a link was lost. Held are the deliveries that its
	// client has from then, ascending. Consume gives them back to it, as far as no other has them and they are not gone; Void gets the rest, whose
	// settlement is void.
	Returning  bool
	Held, Void []Range
	// Served says of a consumer that returns that it was given messages, or would have been: the active one of a queue with a single active consumer was.
	Served bool
	// Tracked says that whoever attaches the consumer knows which deliveries it has. The queue keeps account of those of others, see Estate.
	Tracked bool
	// Patient says that the client cannot be told of the end of a consumer: it stays until the queue can be reached again, see cluster/leadership/handle.
	Patient bool
	// Lost is set before Cancel if the consumer's node cannot be reached. Its client, which has not cancelled it, may have it attached again by
	// another way.
	Lost atomic.Bool

	activity atomic.Uint32            // see Activity
	via      atomic.Pointer[Consumer] // see AttachedAs

	// owned by the queue's runner
	attached   bool
	remote     bool   // Receiver is a RemoteReceiver
	joined     uint64 // order of arrival at the queue
	unacked    int    // deliveries not settled
	blocked    bool   // Reserve refused; Wake will come
	waiting    bool   // in the ready ring of its priority
	slot       int    // where in the ring, see level
	place      int    // where in Queue.consumers
	batch      []Piece
	batchBytes int
	engine     atomic.Pointer[Queue] // the last one that it was attached to, unless Tracked
	had        []Range               // what it was given, unless Tracked; see hold
	hadLive    int                   // how many of them were left when had was last tidied
}

// At reports whether e keeps account of what c has, or did so last.
func (c *Consumer) At(e *Queue) bool { return c.engine.Load() == e }

// credit returns how many more messages c may have.
func (c *Consumer) credit() int {
	limit := c.Prefetch
	if c.remote {
		if shared := int(c.Shared.Limit()); shared > 0 && (limit == 0 || shared < limit) {
			limit = shared
		}
	}
	if c.NoAck || limit == 0 {
		return maxCredit
	}
	return max(limit-c.unacked, 0)
}

const maxCredit = 1 << 30

// Receiver is the channel behind a consumer. All methods are called by queue runners and must not block.
type Receiver interface {
	// Reserve asks for room for up to n messages and returns how many may be delivered now. When it returns less than n it
	// remembers c and calls Wake once there is room. Bytes are accounted by Deliver. A queue that does not use all that was granted
	// asks again without Wake.
	Reserve(c *Consumer, n int) int
	// Unreserve gives back what was reserved and not delivered.
	Unreserve(c *Consumer, n int)
	// Deliver hands over pieces in order. The slice is the callee's only during the call; the pieces' bytes stay valid while
	// they are referenced. With c.NoAck they are settled already.
	Deliver(c *Consumer, pieces []Piece)
	// Flush says that c gets nothing more for now: the receiver sends what it was given, if it has not. With inline nothing else waits for
	// the runner, which may then write to the socket itself instead of waking up another goroutine.
	Flush(c *Consumer, inline bool)
	// Cancelled says that the queue is gone and c with it.
	Cancelled(c *Consumer)
}
