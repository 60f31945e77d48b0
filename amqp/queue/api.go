package queue

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
)

// Errors that a Handle returns. Package cluster translates them to AMQP errors.
var (
	ErrGone = errors.New("queue is gone") // deleted, or its node is stopping
	// 403: conflicts with an exclusive consumer
	ErrExclusiveUse = errors.New("queue in exclusive use")
	ErrInUse        = errors.New("queue in use")             // 406: if-unused
	ErrNotEmpty     = errors.New("queue not empty")          // 406: if-empty
	ErrUnavailable  = errors.New("queue leader unavailable") // the leader cannot be reached
)

// ErrHolderInDoubt is ErrExclusiveUse where the clients of all consumers in the way may have left.
var ErrHolderInDoubt = fmt.Errorf("%w", ErrExclusiveUse)

// Handle is the interface to a queue, whichever node leads it. All methods are safe for concurrent
// use. Publish and Settle never block, and keep the order of the calls from one goroutine.
type Handle interface {
	// ID is unique among all queues that ever existed in the cluster.
	ID() uint64
	// Publish appends a block. The queue takes ownership of p.
	Publish(p *Publication)
	// Settle acknowledges, drops or requeues deliveries.
	Settle(s *Settlement)
	// Consume attaches c. Deliveries may start at once. Errors: ErrGone, ErrExclusiveUse.
	Consume(c *Consumer) error
	// Cancel detaches c. No delivery follows its return. Unsettled deliveries stay unsettled.
	Cancel(c *Consumer)
	// Wake tells the queue that c's receiver has room again (see Receiver.Reserve).
	Wake(c *Consumer)
	// Get takes one message. ok is false when none is ready. With noAck it is settled at once,
	// otherwise the caller must settle piece.First later. remaining is the number of ready messages
	// left.
	Get(noAck bool) (piece Piece, remaining int, ok bool, err error)
	// Purge removes all ready and delayed messages and returns their number. The removal is durable
	// unless there is an error.
	Purge() (int, error)
	// Touch restarts the timer of Settings.Expires.
	Touch()
	// Status returns the current counts. It fails once a conditional deletion is decided, so its
	// success shows that an earlier Touch of the same engine came in time.
	Status() (Status, error)
	// PrepareDelete checks the conditions and pauses the queue until Drop or Resume. It returns the
	// number of ready messages. Errors: ErrGone, ErrInUse, ErrNotEmpty. If there is a condition and it
	// holds, the deletion is final, and the queue's leader completes it if the caller does not.
	PrepareDelete(ifUnused, ifEmpty bool) (int, error)
	// Resume undoes an unconditional PrepareDelete when the cluster did not commit the deletion.
	Resume()
	// Drop deletes the queue and its messages, cancels its consumers and answers waiting
	// publishers. An engine returns at once. Other handles may wait for deliveries and publications
	// in flight.
	Drop()
}

// Status is a snapshot of a queue's counters.
type Status struct {
	Ready, Unacked int // messages
	Delayed        int // messages that wait for their next delivery, see Settings.Retry
	// DeadLetters counts the dead letters that wait to be sent to their targets. With
	// Settings.AtLeastOnce it includes those in flight.
	DeadLetters int
	Consumers   int
	Resident    int64 // bytes of message memory
}

// Held returns the number of messages in all states.
func (s Status) Held() int { return s.Ready + s.Unacked + s.Delayed + s.DeadLetters }

// Publication is a block of messages for one queue.
type Publication struct {
	Block block.Block
	// Buffer backs Block.Tail. The queue takes over the reference and releases it with the message.
	// It is nil if the tail is garbage-collected.
	Buffer *block.Buffer
	// Batch is counted down when the block can be confirmed. It may be nil.
	Batch *Batch
	// Seqs holds the publish sequence numbers of the records. Nil means Batch.First, Batch.First+1,
	// ...
	Seqs []uint64
	// Source holds ops that remove the records from the queue that they come from. If the records
	// are stored, the ops are part of the same transaction.
	Source []*block.Op
	// SenderRetains means that the sender keeps the records until Batch completes, as the source of
	// dead letters, an undo buffer and an MQTT store do. A stopped queue then never counts Batch down.
	SenderRetains bool
	// Origin numbers the records so that the queue accepts each once. It may be nil. If it is set,
	// so is Batch.
	Origin *Origin
	// Chain, if not nil, ties the publication to the earlier ones of its publisher.
	Chain *Chain
	// Again means that the sender resends these dead letters if Batch is lost.
	Again bool
	// Flow is credited with the block's size when the publisher may send more. It may be nil.
	Flow Flow
	// Inline lets an idle queue accept and deliver the block on the caller's goroutine. The caller
	// must hold no lock that Batch, Flow or a Receiver needs.
	Inline bool
	// More says that the caller is about to make another request, so a handle does not write to another
	// node inline.
	More bool
	// Unawaited says that no client waits for a confirm. A classic queue may then count Batch down
	// before it has stored the block, see linger.go.
	Unawaited bool

	// restored says that the records have had their deadlines from the TTL of their time, or none.
	restored bool
	// fresh holds the records' new deduplication keys, or nil if none needs storing or an offset.
	fresh *freshKeys
	// numbers is stored with the records. It is nil unless the queue is replicated and Origin is
	// set.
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

// Chain links publications to one stream of which none may be stored without those before it. A
// handle that refuses one refuses all later ones. The zero value is ready for use.
type Chain struct{ broken atomic.Bool }

// Break records a refusal. c may be nil.
func (c *Chain) Break() {
	if c != nil {
		c.broken.Store(true)
	}
}

// Broken reports whether Break was called. c may be nil.
func (c *Chain) Broken() bool { return c != nil && c.broken.Load() }

// Flow is a publisher's budget of bytes in flight. Its methods must not block.
type Flow interface {
	// Done returns bytes to the budget. A negative number charges the budget, which makes the
	// publisher wait longer.
	Done(bytes int)
	// Behind reports whether the queue has far more ready messages than its consumers can accept.
	// It is called for each publication, before Done.
	Behind(bool)
}

// Batch tracks the confirms for the messages of one channel from one socket read: the publish
// sequence numbers [First, Last]. Call Add before publishing each Publication that refers to it.
type Batch struct {
	First, Last uint64
	// Complete is called once, on whichever goroutine counts the batch down to zero. It must not
	// block.
	Complete func(*Batch)
	// Completed is reserved for the creator of the batch.
	Completed bool

	pending  atomic.Int32
	refused  atomic.Pointer[[]uint64]
	lost     atomic.Bool
	unstored atomic.Bool
	inline   atomic.Bool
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

// Lose records that messages were refused because their queue's leader was unavailable. Call it
// before Done.
func (b *Batch) Lose() { b.lost.Store(true) }

// SetInline records that the caller of Done has little else to do, so that Complete may write the
// answer to a socket itself instead of waking a goroutine.
func (b *Batch) SetInline() { b.inline.Store(true) }

// Inline reports whether SetInline was called.
func (b *Batch) Inline() bool { return b.inline.Load() }

// Lost reports whether Lose was called.
func (b *Batch) Lost() bool { return b.lost.Load() }

// SetUnstored records that a queue could not store messages, see Unstored. Call it before Done.
func (b *Batch) SetUnstored() { b.unstored.Store(true) }

// Unstored reports whether a queue could not store messages because its log failed or it was
// stopped. A sender that still holds them must keep them, although a queue whose log failed may
// deliver them from memory.
func (b *Batch) Unstored() bool { return b.unstored.Load() }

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
	Return                 // requeue a delivery that never reached the client
	Release                // Requeue by basic.nack or basic.recover, see Retry
	Cut                    // Requeue because the consumer's node is unreachable; not a failure
	Abandon                // Requeue because the channel closed; Requeue to older releases
)

// Requeues reports whether the message stays in its queue.
func (o Outcome) Requeues() bool { return o != Ack && o != Drop }

// Range is the offsets [First, Last].
type Range struct{ First, Last uint64 }

// Settlement settles deliveries of one consumer, or of basic.get when Consumer is nil. Ranges must
// not be changed after the call.
//
// One without ranges waits until the earlier ones are durable. Only for an Ack does a classic queue
// answer as soon as it has handled them.
type Settlement struct {
	Handle   Handle // the queue; reserved for the creator of the settlement
	Consumer *Consumer
	Outcome  Outcome
	Ranges   []Range
	// Returns makes a queue that moves pass the settlement on in HandoffState instead of failing
	// it.
	Returns bool
	// Inline and More are as in Publication.
	Inline, More bool
	// Round, if set, receives the round that Inline would run.
	Round *Round
	// Lazy says that no client waits for Done, so the settlement needs no commit of its own.
	Lazy bool
	// Done, if set, is called when the settlement is durable (for tx.commit) or has failed. It must
	// not block.
	Done func()
	// Failed, if set, is called before Done if a restart may undo the settlement. It is also
	// called, even without Done, if the settlement had no effect because the deliveries were
	// requeued when the connection to the leader was lost. It must not block.
	Failed func(error)
}

// Piece is a run of records of one block: Count records with offsets First, First+1, ... Records
// starts at the first of them.
type Piece struct {
	Records     []byte        // encoded records, at least Count of them
	Tail        []byte        // body of the only record, see block.Block
	Buffer      *block.Buffer // backs Tail, or nil; the receiver owns one reference
	First       uint64
	Count       int
	Bytes       int // encoded bytes of the Count records, Tail included
	Redelivered bool
	Failures    uint32 // x-delivery-count of each of the records, 0 if the queue does not count
	Attempts    uint32 // their earlier requeues, whatever the consumer sees; for QueryRecount
}

// Consumer is one basic.consume. The caller sets the fields before Consume. Afterwards only the
// queue changes them.
type Consumer struct {
	Tag       string
	NoAck     bool
	Exclusive bool
	Priority  int32
	Prefetch  int // messages, 0 for no limit
	Receiver  Receiver
	// Stream is set for a consumer of a stream, and for no other.
	Stream *Reading
	// Shared is the prefetch limit of the channel, nil for none. The queue applies it to a
	// RemoteReceiver.
	Shared *SharedPrefetch
	// Metered marks a link of AMQP 1.0. Piece.Failures leaves out its releases. A leader on another
	// node sends it no more than Credit, which is set on the client's node and read after each Wake.
	// A length limit also asks Credit how many messages are about to leave. It must not block.
	Metered bool
	Credit  func() int
	// Returning marks a consumer that re-attaches after a change of leader or a lost connection
	// between nodes. Held lists its unsettled deliveries, ascending. Consume assigns them to it
	// again, except those that are gone or that another client holds. It lists those in Void, and
	// they must not be settled.
	Returning  bool
	Held, Void []Range
	// Succeeds, if set, is what the queue has kept for a returning consumer that is Tracked.
	Succeeds *Succession
	// Served marks a returning consumer that was eligible for messages, so that a single active
	// consumer stays active.
	Served bool
	// Tracked means that the caller tracks the consumer's unsettled deliveries. Otherwise the queue
	// does, see HandoffState.
	Tracked bool
	// Patient means that the client does not support cancellation by the server. The consumer then
	// waits until the queue is available again, see cluster/leadership/handle.
	Patient bool
	// FailsOver means that another node takes over the client's work if its node is out of reach, so
	// the queue must not keep its deliveries.
	FailsOver bool
	// Unthrottled marks a consumer that empties the queue into another broker. Its messages do not
	// count against Settings.DeliveryRate, and it waits for that rate only beside other consumers.
	Unthrottled bool
	// Lost is set before Cancel if the consumer's node is unreachable. Such a consumer may return.
	Lost atomic.Bool

	large    atomic.Bool              // see ExpectLarge
	activity atomic.Uint32            // see Activity
	via      atomic.Pointer[Consumer] // see AttachedAs
	failure  atomic.Pointer[error]    // see Fail

	// The runner owns the remaining fields.
	attached   bool
	remote     bool   // Receiver is a RemoteReceiver
	joined     uint64 // order of arrival at the queue
	unacked    int    // deliveries not settled
	blocked    bool   // Reserve refused; Wake will come
	waiting    bool   // in the ready ring of its priority
	load       int32  // with Settings.LeastBusy, unacked when it entered that ring; else 0
	slot       int    // position in that ring, see level
	place      int    // index in consumers.list
	batch      []Piece
	batchBytes int
	restraint  restraint
	batches    bool                  // it has outlasted batchPatience
	stillSince int64                 // start of its restraint, or its last settlement since; or 0
	engine     atomic.Pointer[Queue] // last engine that it was attached to, unless Tracked
	had        []Range               // its deliveries, unless Tracked; see backlog.hold
	hadLive    int                   // len(had) after the last compaction
}

// At reports whether e is the engine that tracks c's deliveries, or last did.
func (c *Consumer) At(e *Queue) bool { return c.engine.Load() == e }

// credit returns how many more messages c's prefetch limit allows.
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

// Receiver is the channel behind a consumer. All methods are called by queue runners and must not
// block.
type Receiver interface {
	// Reserve asks for room for up to n messages and returns how many may be delivered now. If that
	// is less than n, the receiver calls Wake once it has room. Bytes are accounted for by Deliver.
	// A queue that does not use the whole grant asks again without waiting for Wake.
	Reserve(c *Consumer, n int) int
	// Unreserve releases room that was reserved and not used.
	Unreserve(c *Consumer, n int)
	// Deliver passes pieces in order. The slice is valid only during the call. The pieces' bytes
	// stay valid while they are referenced. With c.NoAck they are already settled.
	Deliver(c *Consumer, pieces []Piece)
	// Flush ends a series of deliveries, and the receiver sends what it has buffered. If inline is
	// set the runner has no other work, so the receiver may write to the socket on this goroutine.
	Flush(c *Consumer, inline bool)
	// Cancelled reports that the engine has ended and c is detached.
	Cancelled(c *Consumer)
}
