package queue

import (
	"encoding/binary"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/msgstat"
)

// long returns a queue for a backlog of which little may be in memory.
func long(l *scriptLog, s Settings, deadLetter func(*DeadLetterBatch)) *Queue {
	s.MessageTTL, s.Expires, s.DeliveryLimit, s.DeadLetters = None, None, None, deadLetter != nil
	return New(Options{ID: 1, Durable: true, Log: l, Memory: NewMemory(1<<20, 64<<10), Settings: s, Router: Router{DeadLetter: deadLetter}})
}

// TestDeadLettersGoInSteps has a long backlog die at once. What is in flight to the dead-letter
// exchange is bounded, and all comes in order.
func TestDeadLettersGoInSteps(t *testing.T) {
	t.Parallel()
	t.Run("free memory", func(t *testing.T) { deadLettersGoInSteps(t, 0, maxRouting) })
	t.Run("tight memory", func(t *testing.T) { deadLettersGoInSteps(t, 1<<20, routedTogether) })
}

// deadLettersGoInSteps lets other queues hold taken bytes of the node's memory.
func deadLettersGoInSteps(t *testing.T, taken int64, window int) {
	const messages, size = 3000, 16 << 10
	l := newScriptLog()
	var inFlight []*DeadLetterBatch // the runner's
	bytes, most, next := 0, 0, uint64(0)
	q := long(l, Settings{MaxLength: None, MaxBytes: None}, func(b *DeadLetterBatch) {
		for _, letter := range b.Records {
			var r block.Record
			if _, err := block.Parse(letter.Record, letter.Tail, &r); err != nil {
				t.Error(err)
			}
			if id := binary.BigEndian.Uint64(r.Body); id != next {
				t.Errorf("message %d came, want %d", id, next)
			}
			next++
			bytes += len(letter.Record) + len(letter.Tail)
		}
		most = max(most, bytes)
		inFlight = append(inFlight, b)
	})
	defer q.Drop()
	for id := uint64(0); id < messages; id += 100 {
		publish(q, id, id+100, size, true)
		l.flush(q)
	}
	q.pager.mem.Charge(taken)
	q.Configure(Settings{MaxLength: 0, MaxBytes: None, MessageTTL: None, Expires: None, DeliveryLimit: None, DeadLetters: true})
	for done := false; !done; {
		for range 20 { // more loads than any window has batches
			l.flush(q)
		}
		var safe []*DeadLetterBatch
		q.call(func() {
			safe, inFlight, bytes = inFlight, nil, 0
			done = next == messages && len(safe) == 0
		})
		for _, b := range safe {
			b.Done()
		}
	}
	if limit := window + 2*routedTogether; most > limit {
		t.Errorf("%d bytes were in flight at once, want %d at most", most, limit)
	}
	if n := q.Totals(); n[msgstat.Got] > 0 || n[msgstat.Delivered] > 0 {
		t.Errorf("%d messages count as got and %d as delivered that nobody had", n[msgstat.Got], n[msgstat.Delivered])
	}
}

// TestDeliveredLeaveMemory has a consumer without a prefetch take a backlog of a queue that counts
// bytes, and give back a part of it.
func TestDeliveredLeaveMemory(t *testing.T) {
	const messages = 400
	l := newScriptLog()
	q := long(l, Settings{MaxLength: None, MaxBytes: 1 << 40}, nil)
	defer q.Drop()
	sizes := int64(0) // of the messages that are given back
	for id := uint64(0); id < messages; id += 4 {
		p := &Publication{}
		for i := range uint64(4) {
			p.Block.Append(rec(id+i, int(1000*(i+1)), true))
		}
		sizes += 3000
		q.Publish(p)
	}
	l.flush(q)
	c := consume(t, q, newSink())
	l.flush(q)
	if s := status(t, q); s.Unacked != messages || s.Resident > 300<<10 {
		t.Errorf("%d messages are with the consumer, want %d, and %d bytes in memory", s.Unacked, messages, s.Resident)
	}
	c.Receiver.(*sink).room = 0
	for offset := uint64(2); offset < messages; offset += 4 {
		q.Settle(&Settlement{Consumer: c, Outcome: Requeue, Ranges: []Range{{offset, offset}}})
	}
	l.flush(q)
	if ready := q.Contents().ReadyBytes; ready != sizes {
		t.Errorf("%d bytes are ready, want %d", ready, sizes)
	}
}
