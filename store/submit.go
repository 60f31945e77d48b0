package store

import (
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/mpsc"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Internal ops. They go through the committer so that there is one writer; none needs a sync.
const (
	opInternal block.OpKind = 200 + iota
	// opRaw deletes the keys of its owner, a *rawDelete.
	opRaw
	// opPad fills the memtable up, so that it is flushed and its deletions are compacted. The
	// filling is tombstones of long keys, which no compaction keeps.
	opPad
	// opMove rewrites live entries of the value log; its owner is a *moving.
	opMove
	// opFree deletes shared bodies that no block uses.
	opFree
	// opThin rewrites blocks without their settled records; its owner is a *thinning.
	opThin
)

// rawDelete owns an internal op, and holds the keys that an opRaw deletes.
type rawDelete struct {
	keys [][]byte
	done chan error // capacity 1
}

func (r *rawDelete) Claim(*block.Op) bool        { return true }
func (r *rawDelete) Done(_ *block.Op, err error) { r.done <- err }

// await submits an op on behalf of the store itself and waits for its result.
func (s *Store) await(kind block.OpKind, keys ...[]byte) error {
	r := &rawDelete{keys: keys, done: make(chan error, 1)}
	s.Submit(&block.Op{Kind: kind, Owner: r})
	return <-r.done
}

// intake holds the submitted ops that the committer has not collected yet.
type intake struct {
	ops  mpsc.Queue[block.Op, *block.Op]
	wake chan struct{} // capacity 1
	// nextPoll, unless it is 0, is when the committer takes the ops at the latest, by clock.Steady. It
	// takes them once more after it has postponed or cleared that time, which push reads after adding
	// its op, so that none is left behind.
	nextPoll atomic.Int64
}

// push adds op. It wakes the committer unless op can wait for the next poll.
func (q *intake) push(op *block.Op) {
	due, lazy := op.Due, op.Lazy
	q.ops.Push(op)
	poll := q.nextPoll.Load()
	if poll == 0 || !(lazy || servesDue(poll, due)) {
		tasks.Signal(q.wake)
	}
}

// take removes everything and returns it in the order of submission, linked by Next.
func (q *intake) take() *block.Op { return q.ops.Drain() }

// opList is a FIFO of ops, linked by Next.
type opList struct{ first, last *block.Op }

func (l *opList) append(op *block.Op) {
	op.Next = nil
	if l.last == nil {
		l.first = op
	} else {
		l.last.Next = op
	}
	l.last = op
}

func (l *opList) pop() *block.Op {
	op := l.first
	if op == nil {
		return nil
	}
	l.first = op.Next
	if l.first == nil {
		l.last = nil
	}
	op.Next = nil
	return op
}
