package frontend

import (
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
)

// streamReader stands between a Consumer and its stream. To the Consumer it is a queue that keeps
// to the prefetch limit and takes settlements. To the stream it is a receiver that never settles.
// So acknowledgements are only credit, and only their number leaves this node.
type streamReader struct {
	queue.Handle
	c       *Consumer
	cursor  queue.Consumer
	chunks  *atomic.Int64  // see Subscription.Chunks
	tracker *offsetTracker // nil unless the broker keeps the consumer's offset
	acks    ackReport

	mu      sync.Mutex
	used    int  // of the prefetch limit: reserved, or delivered and not settled
	starved bool // the stream waits for Wake
}

// consumeArguments checks a subscription against the type of its queue. The result has a Reading
// if that is a stream.
func (d *Deliveries) consumeArguments(name string, h queue.Handle, m *Subscription) (args cluster.ConsumeArguments, err error) {
	vhost := d.c.VHost
	switch isStream := d.c.Access.IsStream(h.ID()); {
	case m.Reading != nil && !isStream:
		return args, wire.Errorf(wire.NotFound, "queue '%s' in vhost '%s' is not a stream", name, vhost)
	case m.Reading != nil:
		return cluster.ConsumeArguments{Timeout: queue.None, Reading: m.Reading}, nil
	case !isStream:
		return cluster.CheckConsumeArguments(name, vhost, d.c.ObeyedArguments(name, m.Arguments))
	case d.prefetch == 0:
		return args, wire.Errorf(wire.PreconditionFailed, "consumer prefetch count is not set for stream queue '%s' in vhost '%s'", name, vhost)
	case m.NoAck:
		return args, wire.Errorf(wire.NotImplemented, "automatic acknowledgement not supported by stream queue '%s' in vhost '%s'", name, vhost)
	case d.shared.Limit() > 0:
		return args, wire.Errorf(wire.NotImplemented, "queue '%s' in vhost '%s' does not support global qos", name, vhost)
	}
	return cluster.CheckStreamArguments(name, vhost, m.Tag, d.c.ObeyedArguments(name, m.Arguments), d.c.Clock())
}

func newStreamReader(c *Consumer, chunks *atomic.Int64) *streamReader {
	r := &streamReader{Handle: c.handle, c: c, chunks: chunks}
	r.cursor = queue.Consumer{Tag: c.Tag, NoAck: true, Patient: c.Patient, Stream: c.Stream, Receiver: r}
	to, ok := c.handle.(stream.Caller)
	r.acks.to = to
	if ok && c.Stream.Name != "" && !c.NoAck {
		r.tracker = &offsetTracker{to: to, name: c.Stream.Name}
	}
	return r
}

// Wake tells the queue of a consumer that its credit has changed. It ignores unknown tags.
func (d *Deliveries) Wake(tag string) {
	d.mu.Lock()
	c := d.consumers[tag]
	d.mu.Unlock()
	if c != nil {
		c.Wake()
	}
}

// Consume implements queue.Handle.
func (r *streamReader) Consume(*queue.Consumer) error {
	if r.tracker != nil {
		offset, err := r.tracker.start(r.cursor.Stream.From)
		if err != nil {
			return err
		}
		r.cursor.Stream = r.cursor.Stream.At(offset)
	}
	return r.Handle.Consume(&r.cursor)
}

// Cancel implements queue.Handle. The next consumer of the same name finds the offset.
func (r *streamReader) Cancel(*queue.Consumer) {
	if r.Handle.Cancel(&r.cursor); r.tracker != nil {
		r.tracker.flush()
	}
}

// Wake implements queue.Handle.
func (r *streamReader) Wake(*queue.Consumer) { r.Handle.Wake(&r.cursor) }

// Settle implements queue.Handle.
func (r *streamReader) Settle(s *queue.Settlement) {
	n := 0
	for _, v := range s.Ranges {
		n += int(v.Last - v.First + 1)
	}
	if s.Outcome == queue.Ack {
		r.acks.add(int64(n))
	}
	if r.tracker != nil {
		r.tracker.settle(s)
	} else if s.Done != nil {
		s.Done()
	}
	if r.release(n) {
		r.Wake(nil)
	}
}

// release gives back credit, and reports whether the caller must wake the stream.
func (r *streamReader) release(n int) (wake bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.used -= n
	wake, r.starved = r.starved, false
	return wake
}

func (r *streamReader) limited() bool { return !r.c.NoAck && r.c.Prefetch > 0 }

// Reserve implements queue.Receiver.
func (r *streamReader) Reserve(from *queue.Consumer, n int) int {
	if r.chunks != nil && r.chunks.Load() <= 0 {
		return 0
	}
	if !r.limited() {
		return r.c.Reserve(from, n)
	}
	r.mu.Lock()
	room := min(n, r.c.Prefetch-r.used)
	r.used += max(room, 0)
	r.starved = r.starved || room < n
	r.mu.Unlock()
	if room <= 0 {
		return 0
	}
	granted := r.c.Reserve(from, room)
	if granted < room {
		r.release(room - granted) // the Consumer wakes the stream
	}
	return granted
}

// Unreserve implements queue.Receiver.
func (r *streamReader) Unreserve(_ *queue.Consumer, n int) {
	if r.c.Unreserve(nil, n); r.limited() && n > 0 && r.release(n) {
		go r.Wake(nil) // the handle may be the caller, with its locks held
	}
}

// Deliver implements queue.Receiver.
func (r *streamReader) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	if r.chunks != nil {
		r.chunks.Add(-int64(len(pieces)))
	}
	if r.tracker != nil {
		r.tracker.delivered(pieces)
	}
	r.c.Deliver(nil, pieces)
}

// Flush implements queue.Receiver.
func (r *streamReader) Flush(_ *queue.Consumer, inline bool) { r.c.Flush(nil, inline) }

// Cancelled implements queue.Receiver. A failure closes the channel, because a cancellation carries
// no reason. A protocol with its own credit reads Consumer.Failure instead.
func (r *streamReader) Cancelled(*queue.Consumer) {
	d, err := r.c.del, r.cursor.Failure()
	if err != nil {
		r.c.Fail(err)
	}
	if r.c.Cancelled(nil); err != nil && r.chunks == nil && r.c.CreditSource == nil {
		d.ch.owner.Fail(wire.Errorf(wire.PreconditionFailed, "queue '%s' in vhost '%s': %v", r.c.queue, d.c.VHost, err))
	}
}
