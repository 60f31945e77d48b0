package peer

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/internal/share"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// subscription is the server side of a consumer. It is the queue's Receiver: it accepts deliveries
// while the window allows and sends them over the link.
type subscription struct {
	s  *serverLink
	h  queue.Handle
	id uint64
	c  queue.Consumer
	// shared is what c.Shared points to.
	shared queue.SharedPrefetch
	// inFlight is the total of the link that bytes counts towards.
	inFlight *atomic.Int64
	transit  *stream.Transit // nil unless it reads a stream
	key      uint64          // see resumer; 0 if its deliveries are not kept

	throttled bool // listed in eventOutbox.throttled; guarded by eventOutbox.mu
	inLine    bool // guarded by largeLine.mu

	mu        sync.Mutex // only the outbox and recall are called with it held
	reserved  int        // granted to the queue and not delivered
	messages  int        // in flight, or buffered on the other node
	bytes     int64
	sent      int64 // messages since the start
	limit     int64 // of sent, for a metered consumer
	blocked   bool  // the queue waits for Wake
	paused    bool
	pausedDue bool        // Paused must be sent once reserved is zero
	begun     bool        // attach has succeeded
	suspended bool        // takes no deliveries during an absence
	unwanted  bool        // cancel has started
	detached  bool        // cancel is done; remove it when out is empty
	gone      bool        // the engine has ended
	ended     bool        // accepts no more deliveries
	out       offsets.Set // delivered and not settled
	recall    func()      // ends the recall in flight, nil if there is none

	holding share.Holding // see large.go
	charged int64         // the part of bytes that is in holding
	large   bool          // the last Reserve expected a large message

	unreceived unreceived
	remainder  *remainder // must be sent before any other delivery; may be nil
}

var _ queue.ActivityReceiver = (*subscription)(nil)

// consume attaches a consumer of the other node. It returns the part of m.Held that can no longer
// be settled.
func (s *serverLink) consume(h queue.Handle, m *peerv1.Consumer) (void []uint64, err error) {
	if m == nil {
		return nil, queue.ErrUnavailable
	}
	sub := newSubscription(s, h, m)
	if sub.c.Stream, err = decodeReading(m.Reading); err != nil {
		return nil, err
	} else if sub.c.Stream != nil {
		sub.inFlight, sub.transit = &s.streamed, new(stream.Transit)
	}
	if sub.c.Returning = m.Returning; m.Returning {
		sub.c.Held, sub.c.Served = rangesOf(m.Held), m.Served
	}
	succeeded := false
	if m.Returning {
		succeeded = s.reattach(h, func(a *absence) bool {
			err = a.succeed(sub)
			return a.empty()
		})
	} else {
		s.endAbsence(h, nil) // a node attaches new consumers only after the old ones
	}
	if !succeeded {
		err = sub.attach(sub.c.Held)
	}
	if err != nil {
		return nil, err
	}
	return appendRanges(nil, sub.c.Void), sub.attached()
}

// attach registers b with its link and its queue. held are the deliveries that its client has.
func (b *subscription) attach(held []queue.Range) error {
	s := b.s
	s.mu.Lock()
	if s.ended || s.subs[b.id] != nil {
		s.mu.Unlock()
		return errEnded
	}
	s.subs[b.id] = b
	s.mu.Unlock()
	if err := b.h.Consume(&b.c); err != nil {
		s.remove(b)
		return err
	}
	b.sendRemainder()
	// The void ones are not removed from out, because they may have been redelivered to b already.
	held = without(held, b.c.Void)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range held {
		b.out.Add(r)
	}
	b.begun = true
	return nil
}

// attached checks, after a successful Consume, whether the consumer or the queue ended meanwhile.
func (b *subscription) attached() error {
	b.mu.Lock()
	ended, gone := b.ended || b.unwanted, b.gone
	b.mu.Unlock()
	switch {
	case gone:
		return queue.ErrGone
	case ended: // the earlier Cancel may have come before Consume
		b.end()
		return errEnded
	}
	return nil
}

func newSubscription(s *serverLink, h queue.Handle, m *peerv1.Consumer) *subscription {
	_, own := h.(claimer) // otherwise h is a handle, which must track the deliveries
	sub := &subscription{s: s, h: h, id: m.Id, inFlight: &s.inFlight}
	sub.c = queue.Consumer{Tag: m.Tag, NoAck: m.NoAck, Exclusive: m.Exclusive, Priority: m.Priority, Prefetch: int(m.Prefetch),
		Receiver: sub, Tracked: own, Shared: &sub.shared, Metered: m.Metered, FailsOver: m.FailsOver, Unthrottled: m.Unthrottled}
	if m.Metered {
		sub.c.Credit = sub.unusedCredit
	}
	if m.Key != 0 {
		sub.key, sub.unreceived.before, sub.remainder = m.Key, m.Received, s.svc.remainders.get(m.Key, h)
	}
	if of := s.svc.opts.Share; of != nil {
		sub.holding = of(h.ID())
	}
	sub.shared.Set(m.SharedPrefetch)
	return sub
}

// unusedCredit returns how many more messages the client of a metered consumer has asked for.
func (b *subscription) unusedCredit() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.suspended {
		return 0
	}
	return int(min(max(b.limit-b.sent, 0), math.MaxInt32))
}

func (s *serverLink) remove(sub *subscription) {
	s.mu.Lock()
	if s.subs[sub.id] == sub {
		delete(s.subs, sub.id)
	}
	s.mu.Unlock()
}

// room returns how many more messages the window allows. mu is held.
func (b *subscription) room() int {
	limit := int64(windowBytes)
	if b.inFlight.Load() > busyLinkBytes {
		limit = smallWindow
	}
	if b.paused || b.suspended || b.ended || b.remainder != nil || b.bytes >= limit {
		return 0
	}
	room := windowMessages - b.messages
	if b.c.Metered {
		room = int(min(int64(room), b.limit-b.sent))
	}
	return max(room-b.reserved, 0)
}

// Reserve implements queue.Receiver.
func (b *subscription) Reserve(from *queue.Consumer, n int) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	granted := min(n, b.room())
	if granted > 0 && (b.s.out.congested(b) || !b.admitsLarge(from)) {
		granted = 0 // either calls unblock
	}
	b.blocked = granted < n
	b.reserved += granted
	return granted
}

// Unreserve implements queue.Receiver.
func (b *subscription) Unreserve(_ *queue.Consumer, n int) {
	b.mu.Lock()
	b.reserved -= n
	b.answerPause()
	b.mu.Unlock()
}

// Deliver implements queue.Receiver.
func (b *subscription) Deliver(_ *queue.Consumer, pieces []queue.Piece) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reserved -= b.send(pieces)
	b.answerPause()
}

// send passes pieces to the link, and returns the number of their messages. mu is held.
func (b *subscription) send(pieces []queue.Piece) (n int) {
	if b.key != 0 {
		b.unreceived.pieces = append(b.unreceived.pieces, pieces...)
	}
	bytes := 0
	for i := range pieces {
		p := &pieces[i]
		n += p.Count
		bytes += p.Bytes
		if !b.c.NoAck {
			b.out.Add(queue.Range{First: p.First, Last: p.First + uint64(p.Count) - 1})
		}
	}
	b.messages += n
	b.sent += int64(n)
	b.bytes += int64(bytes)
	b.inFlight.Add(int64(bytes))
	b.recharge()
	b.s.out.deliver(b, pieces, bytes)
	return n
}

// Flush implements queue.Receiver.
func (b *subscription) Flush(_ *queue.Consumer, inline bool) {
	if !inline || !b.s.out.writeLast() {
		b.s.out.requestWrite()
	}
}

// answerPause sends Paused if it is due and no reserved delivery can follow it. mu is held.
func (b *subscription) answerPause() {
	if b.pausedDue && b.reserved <= 0 {
		b.pausedDue = false
		b.s.out.push(outgoing{event: &peerv1.Event{Paused: &peerv1.Paused{Consumer: b.id}}, key: b.h.ID()})
	}
}

// Cancelled implements queue.Receiver: the queue is deleted or has another leader. The subscription
// stays until the other node abandons it, because settlements may be in flight. They succeed on a
// deleted queue and fail on one that has moved.
func (b *subscription) Cancelled(*queue.Consumer) {
	b.mu.Lock()
	b.gone, b.ended = true, true
	b.clearInFlight()
	m := &peerv1.Cancelled{Consumer: b.id, Applied: b.s.svc.opts.Applied(), Refusal: refusalOf(b.c.Failure())}
	b.s.out.push(outgoing{event: &peerv1.Event{Cancelled: m}, key: b.h.ID()})
	b.mu.Unlock()
}

// ActivityChanged implements queue.ActivityReceiver.
func (b *subscription) ActivityChanged(_ *queue.Consumer, now queue.Activity) {
	b.s.out.push(outgoing{event: &peerv1.Event{Turn: &peerv1.Turn{Consumer: b.id, Active: now == queue.SingleActive}}, key: b.h.ID()})
}

// clearInFlight subtracts the subscription's bytes from the link's total and ends any recall. mu is
// held.
func (b *subscription) clearInFlight() {
	b.inFlight.Add(-b.bytes)
	b.bytes, b.messages = 0, 0
	b.s.svc.large.forget(b)
	b.recharge()
	b.endRecall()
}

// credit refills the window.
func (b *subscription) credit(messages int, bytes int64) {
	if b.transit != nil {
		b.transit.Passed(messages)
	}
	b.mu.Lock()
	b.unreceived.drop(messages)
	bytes = min(bytes, b.bytes)
	b.messages = max(b.messages-messages, 0)
	b.bytes -= bytes
	b.inFlight.Add(-bytes)
	b.recharge()
	b.unblockLocked()
}

// unblock wakes the queue if it is waiting and the window has room.
func (b *subscription) unblock() {
	b.mu.Lock()
	b.unblockLocked()
}

// unblockLocked is unblock with mu held, which it releases.
func (b *subscription) unblockLocked() {
	wake := b.blocked && b.room() > 0
	if wake {
		b.blocked = false
	}
	b.mu.Unlock()
	if wake {
		b.h.Wake(&b.c)
	}
}

// signal handles a flow-control signal. It ignores unknown kinds.
func (b *subscription) signal(m *peerv1.Signal) {
	switch m.Kind {
	case peerv1.SignalKind_SIGNAL_KIND_PAUSE:
		b.mu.Lock()
		b.paused, b.pausedDue = true, true
		b.answerPause()
		b.mu.Unlock()
	case peerv1.SignalKind_SIGNAL_KIND_PULL:
		b.mu.Lock()
		b.paused = false
		b.unblockLocked()
	case peerv1.SignalKind_SIGNAL_KIND_LIMIT:
		b.mu.Lock()
		b.limit = m.Limit
		b.unblockLocked()
	case peerv1.SignalKind_SIGNAL_KIND_SHARED_PREFETCH:
		b.shared.Set(m.SharedPrefetch)
		b.h.Wake(&b.c)
	case peerv1.SignalKind_SIGNAL_KIND_RECALLED:
		b.mu.Lock()
		b.endRecall()
		b.mu.Unlock()
	}
}

// settle passes a settlement to the queue, limited to the subscription's unsettled deliveries.
func (b *subscription) settle(v *queue.Settlement) {
	b.mu.Lock()
	found := b.out.Remove(v.Ranges)
	last := b.detached && b.out.Len() == 0
	b.mu.Unlock()
	failUnlessAll(v, found)
	v.Handle, v.Consumer, v.Ranges = b.h, &b.c, found
	if len(v.Ranges) > 0 {
		b.h.Settle(v)
	} else if v.Done != nil {
		v.Done()
	}
	if last {
		b.s.remove(b)
	}
}

// cancel detaches the consumer. Its deliveries can still be settled. For lost, see queue.Consumer.
func (b *subscription) cancel(lost bool) {
	b.mu.Lock()
	b.unwanted = true
	b.mu.Unlock()
	b.c.Lost.Store(lost)
	b.h.Cancel(&b.c)
	b.mu.Lock()
	b.detached = true
	b.clearInFlight()
	last := b.out.Len() == 0
	b.mu.Unlock()
	if last {
		b.s.remove(b)
	}
}

// suspend stops the deliveries to a consumer whose link has ended, and reports whether its queue can
// wait for it.
func (b *subscription) suspend() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.suspended = true
	return b.begun && !b.ended && !b.c.FailsOver
}

// resume lets the queue deliver to a consumer that has returned.
func (b *subscription) resume() {
	b.mu.Lock()
	b.suspended = false
	b.unblockLocked()
}

// wanted reports whether the client has not cancelled the consumer.
func (b *subscription) wanted() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.unwanted
}

// takeUnsettled removes and returns the unsettled deliveries. No further one may be in progress.
func (b *subscription) takeUnsettled() []queue.Range {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.clearInFlight()
	return b.out.Take()
}

// end detaches the consumer as lost and requeues its unsettled deliveries. It is idempotent.
func (b *subscription) end() {
	b.mu.Lock()
	b.ended = true
	b.mu.Unlock()
	b.c.Lost.Store(true)
	b.h.Cancel(&b.c)
	if ranges := b.takeUnsettled(); len(ranges) > 0 {
		b.h.Settle(&queue.Settlement{Handle: b.h, Consumer: &b.c, Outcome: queue.Cut, Ranges: ranges})
	}
}
