package queue

import (
	"errors"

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
		v := &peekView{priority: l.priority(), after: new(b.end()), due: map[uint32]int64{}}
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

// waiting locates a ready or delayed message that is not reserved. The block is nil for any other.
func (q *Queue) waiting(offset uint64) (*memBlock, uint32) {
	if q.replacements.reserves(offset) {
		return nil, 0
	}
	if q.backlog.has(offset) {
		if b, i := q.backlog.locate(offset); b.subqueue.isReady(b, i) {
			return b, i
		}
	}
	return nil, 0
}

// withWaiting calls change on the runner for a message that waiting finds.
func (q *Queue) withWaiting(offset uint64, change func(b *memBlock, i uint32) error) error {
	err := ErrNotWaiting
	q.ask(true, func() {
		if !q.may(edit) {
			err = ErrUnavailable
		} else if b, i := q.waiting(offset); b != nil {
			err = change(b, i)
			q.counters.publish(q)
		}
	})
	return err
}

// Remove durably deletes a ready or delayed message, without a dead letter. Errors: ErrNotWaiting,
// ErrUnavailable and those of the log.
func (q *Queue) Remove(offset uint64) error {
	stored := make(chan error, 1)
	if err := q.withWaiting(offset, func(b *memBlock, i uint32) error {
		q.books.leave(ExitRemoved, run{b, i, i})
		b.subqueue.withdraw(b, i, i)
		q.undo.remove(b, i, i, KeptPurged)
		b.subqueue.skipGone()
		q.log.commit(func(err error) { stored <- err })
		return nil
	}); err != nil {
		return err
	}
	return <-stored
}

// EndDelay makes a delayed message due now. After a crash it may wait for its old time again.
// Errors: ErrNotWaiting, ErrNotDelayed, ErrUnavailable.
func (q *Queue) EndDelay(offset uint64) error {
	return q.withWaiting(offset, func(b *memBlock, i uint32) error {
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
