package queue

import (
	"context"
	"errors"
	"sync"

	"github.com/brokerd/brokerd/amqp/deadletter"
)

// An operator changes single messages where they lie, as expiry does. No other message is delivered
// for that, so all keep their positions, flags and counts. An engine never reuses an offset, so one
// that Find has checked names the same message in a later call.

// Errors of the calls about one message.
var (
	ErrNotWaiting = errors.New("the message is not waiting there")
	ErrNotDelayed = errors.New("the message is not delayed")
)

// PeekDelayed is Peek in forward order for the messages that wait for a retry or, with
// Options.Delays, for their time.
func (q *Queue) PeekDelayed(from PeekFrom, n int) (list []Peeked, next *uint64, err error) {
	if from.Order = PeekForward; !q.opts.Delays {
		return q.peek(from, n, (*subqueue).viewDelayed)
	}
	list, next, err = q.Peek(from, n)
	for i := range list {
		m := &list[i] // its subqueue is a slot of the wheel
		m.due, m.Record.Deadline, m.Priority, m.Redelivered = m.Record.Deadline, 0, m.Record.Priority, false
	}
	return list, next, err
}

// viewDelayed is view for the messages that wait for a retry.
func (l *subqueue) viewDelayed(_ PeekOrder, from *uint64) *peekView {
	start := uint64(0)
	if from != nil {
		start = *from
	}
	for at := l.idx.find(start); at < l.idx.len() && l.q.retries.count > 0; at++ {
		b := l.idx.at(at)
		if b.retries == nil {
			continue
		}
		v := &peekView{base: b.base, priority: l.priority(), count: b.count, after: new(b.end()), due: map[uint32]int64{}}
		for _, t := range b.retries.times {
			if i := t.index(); b.delayed(i) && b.base+uint64(i) >= start {
				v.ready, v.due[i] = append(v.ready, Range{uint64(i), uint64(i)}), t.at()
			}
		}
		if len(v.ready) > 0 {
			v.describe(b)
			return v
		}
	}
	return nil
}

// Find returns the delayed or ready message at an offset. Errors: ErrNotWaiting and those of Peek.
func (q *Queue) Find(offset uint64) (*Peeked, error) {
	for _, view := range []viewer{(*subqueue).viewDelayed, (*subqueue).view} { // it may become ready meanwhile
		list, _, err := q.peek(PeekFrom{At: &offset}, 1, view)
		if err != nil {
			return nil, err
		}
		if len(list) > 0 && list[0].Offset == offset {
			return &list[0], nil
		}
	}
	return nil, ErrNotWaiting
}

// withWaiting calls change on the runner for a ready or delayed message. Only the caller of Replace,
// who sets own, gets one that is being replaced.
func (q *Queue) withWaiting(offset uint64, own bool, change func(b *memBlock, i uint32) error) error {
	err := ErrNotWaiting
	q.ask(true, func() {
		switch {
		case q.state != stateOpen || q.deadLetters.draining:
			err = ErrUnavailable
		case offset>>subqueueShift < uint64(len(q.backlog.subqueues)) && (own || !q.replacing[offset]):
			if b, i := q.backlog.locate(offset); b != nil && b.subqueue.isReady(b, i) {
				err = change(b, i)
				q.counters.publish(q)
			}
		}
	})
	return err
}

// Remove durably deletes a ready or delayed message, without a dead letter. Errors: ErrNotWaiting,
// ErrUnavailable and those of the log.
func (q *Queue) Remove(offset uint64) error { return q.remove(offset, false) }

func (q *Queue) remove(offset uint64, own bool) error {
	stored := make(chan error, 1)
	if err := q.withWaiting(offset, own, func(b *memBlock, i uint32) error {
		b.subqueue.withdraw(b, i, i)
		q.settleIn(b, i, i)
		b.subqueue.skipGone()
		q.log.commit(func(err error) { stored <- err })
		return nil
	}); err != nil {
		return err
	}
	return <-stored
}

// Replace calls send, and removes a ready or delayed message if that succeeds. Until then, or until
// ctx ends, the queue delivers nothing and drops no head. So no consumer gets the message as well,
// none overtakes it if send fails, and a copy in the same queue pushes out no other message.
// Errors: those of send and Remove.
func (q *Queue) Replace(ctx context.Context, offset uint64, send func() error) error {
	if err := q.withWaiting(offset, false, func(*memBlock, uint32) error {
		if q.replacing == nil {
			q.replacing = map[uint64]bool{}
		}
		q.replacing[offset] = true
		q.verifying++
		return nil
	}); err != nil {
		return err
	}
	resume := sync.OnceFunc(func() {
		q.post(&item{fn: func() {
			delete(q.replacing, offset)
			q.verifying--
		}})
	})
	defer resume()
	defer context.AfterFunc(ctx, resume)()
	if err := send(); err != nil {
		return err
	}
	return q.remove(offset, true)
}

// EndDelay makes a delayed message due now. After a crash it may wait for its old time again.
// Errors: ErrNotWaiting, ErrNotDelayed, ErrUnavailable.
func (q *Queue) EndDelay(offset uint64) error {
	return q.withWaiting(offset, false, func(b *memBlock, i uint32) error {
		switch {
		case q.opts.Delays:
			b.subqueue.unready(b, i, 1)
			q.deadLetters.discard(deadletter.Expired, []run{{b, i, i}})
		case b.delayed(i):
			q.retries.resumeIn(b, i, i)
			q.log.markDirty(b)
		default:
			return ErrNotDelayed
		}
		return nil
	})
}
