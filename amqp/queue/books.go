package queue

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
)

// A queue books each message when it enters and when it leaves. It stores the sums now and then,
// behind the writes that they describe, and exactly when it stops or moves. After a crash, the next
// engine books the difference between the stored sums and the messages that it finds.

// Exit is a way to leave a queue. The numbers are stored.
type Exit uint8

// The exits. Those from ExitRejected on are losses.
const (
	ExitConsumed     Exit = iota // acknowledged, delivered without the need, or moved by an operator
	ExitDeadLettered             // for any reason
	ExitUnrecorded               // between the last stored sums and a crash
	ExitRejected                 // this and the next three are in the order of deadletter.Reason
	ExitExpired
	ExitOverflow
	ExitDeliveryLimit
	ExitNoTarget // as a dead letter that has reached no queue
	ExitPurged
	ExitRemoved // singly, by an operator
	ExitDamaged
	ExitRestart // it was transient

	// The rest is not in Books: the queue is gone, or the message never entered it.

	ExitDeleted
	ExitQueueExpired
	ExitRefused
	ExitLetterRefused // another queue's dead letter

	Exits       = iota
	bookedExits = ExitDeleted
)

var exitNames = [Exits]string{"consumed", "dead-lettered", "unrecorded", "rejected", "expired", "overflow", "delivery-limit",
	"dead-letter-unroutable", "purged", "removed", "damaged", "restart", "deleted", "queue-expired", "refused", "dead-letter-refused"}

// String returns the name that users see.
func (e Exit) String() string { return exitNames[e] }

// Books account for all messages of a queue: In is Present plus the sum of Left.
type Books struct {
	Since   int64 // when counting began, in Unix milliseconds
	In      uint64
	Present uint64 // ready, unacknowledged or delayed
	Left    [bookedExits]uint64
}

// sums is the value of block.BooksState. Its size is part of its key in the log.
type sums struct {
	Since int64
	In    uint64
	// Transient is an upper bound on the present messages that a restart discards.
	Transient uint64
	Left      [bookedExits]uint64
}

// balance returns how many messages the queue should hold.
func (s *sums) balance() uint64 {
	n := s.In
	for _, left := range s.Left {
		n -= left
	}
	return n
}

// books is the runner's state for Books.
type books struct {
	sums
	timer   *time.Timer // set while storeBooks is scheduled
	changed bool
	refused atomic.Bool // the last write has failed
}

// The sums are stored booksDelay after a change, plus booksDelayEach for each queue of the node. So
// a node with many busy queues writes few.
const booksDelay, booksDelayEach, maxBooksDelay = time.Second, 5 * time.Millisecond, 5 * time.Minute

// Books returns the current books. ok is false if the engine has ended.
func (q *Queue) Books() (b Books, ok bool) {
	ok = q.callIfAlive(func() { b = Books{q.books.Since, q.books.In, q.backlog.present(), q.books.Left} })
	return b, ok
}

// present counts the live messages in all blocks.
func (bl *backlog) present() (n uint64) {
	for _, l := range bl.subqueues {
		for i := range l.idx.len() {
			n += uint64(l.idx.at(i).live())
		}
	}
	return n
}

func (q *Queue) bookArrived(n, persistent int) {
	q.books.In += uint64(n)
	q.books.Transient += uint64(n - persistent)
	q.books.changed = true
}

// book counts the live messages of runs, which are about to leave.
func (q *Queue) book(how Exit, runs ...run) {
	n := uint64(0)
	for _, r := range runs {
		if r.blk.ackedN == 0 {
			n += uint64(r.hi - r.lo + 1)
		} else if !r.blk.dead {
			n += uint64(r.hi - r.lo + 1 - r.blk.acked.countRange(r.lo, r.hi))
		}
	}
	q.bookCount(how, n, nil)
}

func (q *Queue) bookCount(how Exit, n uint64, key []byte) {
	if n > 0 && how < bookedExits {
		q.books.Left[how] += n
		q.books.changed = true
	}
	q.reportLoss(how, n, key)
}

func (q *Queue) reportLoss(how Exit, n uint64, key []byte) {
	if how >= ExitRejected && n > 0 && q.opts.OnLoss != nil {
		q.opts.OnLoss(how, n, key)
	}
}

// consumeIn removes the records [lo, hi] of b, which a consumer is done with.
func (q *Queue) consumeIn(b *memBlock, lo, hi uint32) {
	q.book(ExitConsumed, run{b, lo, hi})
	q.remove(b, lo, hi, KeptAcked)
}

func (q *Queue) bookDiscarded(reason deadletter.Reason, runs []run) {
	if q.set.DeadLetters {
		q.book(ExitDeadLettered, runs...)
	} else {
		q.book(ExitRejected+Exit(reason-deadletter.Rejected), runs...)
	}
}

// rebook corrects the exit of n dead letters. After a crash, some may not be booked as such.
func (q *Queue) rebook(how Exit, n uint64, key []byte) {
	booked := min(n, q.books.Left[ExitDeadLettered])
	q.books.Left[ExitDeadLettered] -= booked
	q.bookCount(how, booked, key)
	q.reportLoss(how, n-booked, key)
}

// bookStranded books the dead letters of runs that have lost their only target.
func (q *Queue) bookStranded(runs ...run) {
	n := uint64(0)
	for _, r := range runs {
		for i := r.lo; i <= r.hi; i++ {
			if r.blk.owed[i] == 0 && !r.blk.taken.has(i) {
				n++
			}
		}
	}
	q.rebook(ExitNoTarget, n, nil)
}

// Lose reports that n of the records reach no queue. key is the routing key of one, or nil. Call it
// only during Options.DeadLetter.
func (l *DeadLetterBatch) Lose(n int, key []byte) {
	switch {
	case l.queue == nil:
	case l.refused:
		l.queue.reportLoss(ExitNoTarget, uint64(n), key)
	default:
		l.queue.rebook(ExitNoTarget, uint64(n), key)
	}
}

// bookRefused reports n messages of p that found no room, unless their sender keeps them.
func (q *Queue) bookRefused(p *Publication, n int, kept bool) {
	switch {
	case kept:
	case p.DeadLetters:
		q.reportLoss(ExitLetterRefused, uint64(n), nil)
	default:
		q.reportLoss(ExitRefused, uint64(n), nil)
	}
}

// bookDeleted reports what goes with the queue.
func (q *Queue) bookDeleted() {
	if q.set.Duty == Copy { // its source reports that
		return
	}
	how := ExitDeleted
	if q.idle.expired {
		how = ExitQueueExpired
	}
	q.reportLoss(how, q.backlog.present()+uint64(q.deadLetters.waiting()), nil)
}

// load takes over stored sums. Unreadable ones start again from zero.
func (k *books) load(value []byte) { _, _ = binary.Decode(value, binary.LittleEndian, &k.sums) }

// openBooks balances the loaded sums with the messages of a new engine.
func (q *Queue) openBooks() {
	k := &q.books
	if k.Since == 0 {
		k.Since = q.opts.Now()
	}
	found, booked := q.backlog.present(), k.balance()
	if found > booked {
		k.In, k.changed = k.In+found-booked, true
	}
	missing, transient := booked-min(found, booked), uint64(0)
	if q.opts.Replicated {
		k.Transient = 0
	} else if q.opts.Incoming == nil {
		transient, k.Transient = min(missing, k.Transient), 0
	}
	q.bookCount(ExitRestart, transient, nil)
	q.bookCount(ExitUnrecorded, missing-transient, nil)
	q.storeBooksSoon()
}

func (q *Queue) storesBooks() bool { return q.opts.StoresBooks != nil && q.opts.StoresBooks() }

func (k *books) encode() []byte {
	k.Transient = min(k.Transient, k.balance())
	value, _ := binary.Append(nil, binary.LittleEndian, k.sums) // its size is fixed
	return value
}

// describeBooks adds the sums to the states of a handoff.
func (q *Queue) describeBooks(states map[uint64][]byte) {
	if q.storesBooks() {
		states[block.BooksState] = q.books.encode()
	}
}

// storeBooksSoon schedules storeBooks after a change.
func (q *Queue) storeBooksSoon() {
	k := &q.books
	if k.timer != nil || !k.changed || !q.opts.Durable || q.state != stateOpen || !q.storesBooks() {
		return
	}
	delay := min(booksDelay+time.Duration(q.pager.mem.count.Load())*booksDelayEach, maxBooksDelay)
	k.timer = q.after(delay, func() {
		if k.timer = nil; q.state == stateOpen && !q.tight(q.opts.ID) { // a refused write is an alarm
			q.storeBooks()
		}
	})
}

// storeBooks submits changed sums, behind the removals that they count.
func (q *Queue) storeBooks() {
	k := &q.books
	if !k.changed && !k.refused.Load() || !q.opts.Durable || !q.storesBooks() {
		return
	}
	k.changed = false
	q.log.flushAcked()
	q.log.flushDeletes()
	value := k.encode()
	q.opts.Log.Submit(&block.Op{Kind: block.OpState, Queue: q.opts.LogID, Lazy: true, Owner: k,
		Desc: block.Desc{Base: block.BooksState, Size: uint32(len(value))}, Records: value})
}

// Claim implements block.OpOwner.
func (k *books) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner. Refused sums wait for the next change or the stop.
func (k *books) Done(_ *block.Op, err error) { k.refused.Store(err != nil) }

// close lets an ended engine be collected.
func (k *books) close() {
	if k.timer != nil {
		k.timer.Stop()
	}
}
