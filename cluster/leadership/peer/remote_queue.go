package peer

import (
	"math"
	"math/rand/v2"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// remoteQueue is a proxy for a queue that another node leads. It is bound to one link and one
// epoch, so that a stale request cannot make a later engine deliver to a caller that has given up.
// The next proxy can claim its deliveries.
type remoteQueue struct {
	links      *Links
	node       string
	id         uint64
	on         *clientLink // nil if the link was down at creation
	epoch      atomic.Uint64
	replicated bool
	gone       atomic.Bool // the queue is deleted
	touched    atomic.Bool // a TOUCH signal is queued
}

// Queue is a proxy for a classic queue. It learns its epoch in Greet.
type Queue struct{ *remoteQueue }

// ReplicatedQueue is a proxy for a quorum queue. Its epoch is known at creation.
type ReplicatedQueue struct{ *remoteQueue }

var _ queue.Handle = (*remoteQueue)(nil)

// ID implements queue.Handle.
func (h *remoteQueue) ID() uint64 { return h.id }

// Publish implements queue.Handle. It refuses a publication with a Source, because no transaction
// spans nodes. It also refuses numbered dead letters for a deleted queue, because their sender may
// route them elsewhere.
func (h *remoteQueue) Publish(p *queue.Publication) {
	switch {
	case len(p.Source) > 0, h.gone.Load() && p.SenderRetains && p.Origin != nil:
		refuse(p)
	case h.gone.Load():
		taken(p)
	default:
		s := h.on
		h.withoutNumbers(p)
		if s != nil && p.Inline {
			s.writes.hold()
			defer s.writes.release(s.writeSoon)
		}
		if s == nil || !s.push(queuedOperation{h: h, pub: p}) {
			refuse(p)
		}
	}
}

// Settle implements queue.Handle. It fails once the link is lost, because the deliveries must be
// claimed over the next one.
func (h *remoteQueue) Settle(v *queue.Settlement) {
	s := h.on
	if s != nil && v.Inline && !v.More {
		s.writes.hold()
		defer s.writes.release(s.writeSoon)
	}
	if s == nil || h.gone.Load() || !s.settle(h, v) {
		pendingSettlement{h, v, !h.gone.Load()}.answer(queue.ErrUnavailable)
	}
}

// pendingSettlement is a settlement whose caller waits for the outcome.
type pendingSettlement struct {
	h      *remoteQueue
	v      *queue.Settlement
	failed bool // see queue.Settlement.Failed
}

// answer runs the settlement's callbacks. err is used only if it failed.
func (w pendingSettlement) answer(err error) {
	if w.failed && w.v.Failed != nil {
		w.v.Failed(err)
	}
	if w.v.Done != nil {
		w.v.Done()
	}
}

// settle queues a settlement. It returns false if the link or the consumer has ended.
func (s *clientLink) settle(h *remoteQueue, v *queue.Settlement) bool {
	e := queuedOperation{h: h, settle: v}
	n := int64(0)
	if v.Consumer != nil {
		n = int64(count(v.Ranges))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return false
	}
	var c *remoteConsumer
	if v.Consumer != nil {
		if c = s.consumerOf(h, v.Consumer); c == nil {
			return false
		}
		e.consumer = c.id
	}
	if v.Done != nil {
		s.id++
		e.id = s.id
		s.settles[e.id] = pendingSettlement{h: h, v: v}
	}
	s.pushLocked(e)
	if c != nil {
		c.settled(n)
	}
	return true
}

// count returns how many offsets there are in ranges.
func count(ranges []queue.Range) (n uint64) {
	for _, r := range ranges {
		n += r.Last - r.First + 1
	}
	return n
}

// Consume implements queue.Handle. A Consumer can be passed to it only once.
func (h *remoteQueue) Consume(c *queue.Consumer) error {
	if h.gone.Load() {
		return queue.ErrGone
	}
	s := h.on
	if s == nil {
		return queue.ErrUnavailable
	}
	k := &remoteConsumer{s: s, h: h, c: c}
	request := &call{s: s, h: h, reply: make(chan *peerv1.Reply, 1)}
	// This runs on the reader, because the next event may already cancel the consumer.
	request.onReply = func(r *peerv1.Reply) {
		if r.Failure == peerv1.Failure_FAILURE_NONE {
			if c.Returning {
				c.Void = h.voidOf(c, r)
				k.open.Add(int64(count(c.Held)) - int64(count(c.Void)))
			}
			k.mu.Lock()
			k.began = !k.ended
			k.mu.Unlock()
		}
	}
	request.onLateReply = k.abandon
	s.writes.hold()
	s.mu.Lock()
	s.id++
	k.id = s.id
	m := h.consumer(k.id, c)
	ok := s.start(request, &peerv1.Call{Method: peerv1.Method_METHOD_CONSUME, Consume: m})
	if ok {
		s.byID[k.id], s.consumers[c] = k, k
	}
	s.mu.Unlock()
	s.writes.release(s.writeCall)
	if !ok {
		return queue.ErrUnavailable
	}
	_, err := s.wait(request)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.began { // attached; if it has ended since, its receiver was notified
		if !k.ended {
			k.watchShared(m.SharedPrefetch)
			k.tellLimit()
		}
		return nil
	}
	k.ended = true
	s.remove(k)
	k.signal(peerv1.SignalKind_SIGNAL_KIND_ABANDON)
	switch {
	case err != nil:
		return err
	case h.gone.Load():
		return queue.ErrGone
	}
	return queue.ErrUnavailable // the queue moved before the reply, or the client cancelled c
}

// Cancel implements queue.Handle.
func (h *remoteQueue) Cancel(c *queue.Consumer) {
	s := h.on
	if s == nil {
		return // c was never attached
	}
	s.mu.Lock()
	if s.ended {
		s.mu.Unlock()
		<-s.over // a delivery to c may be in progress
		return
	}
	k := s.consumerOf(h, c)
	request := &call{s: s, h: h, reply: make(chan *peerv1.Reply, 1)}
	if k != nil {
		request.onReply = func(*peerv1.Reply) { k.detach() }
	}
	s.writes.hold()
	ok := k != nil && s.start(request, &peerv1.Call{Method: peerv1.Method_METHOD_CANCEL, Consumer: k.id, Lost: c.Lost.Load()})
	s.mu.Unlock()
	s.writes.release(s.writeCall)
	if !ok {
		return
	}
	_, _ = s.wait(request)
	k.detach() // in case there was no reply
}

// Abandon ends c without a round trip, and has the leader requeue its unsettled deliveries. The
// leader does that before it attaches another consumer of this link to the queue. So a consumer whose
// Consume has no answer yet is left to its caller: that call may wait long for an engine that has ended.
func (h *remoteQueue) Abandon(c *queue.Consumer) {
	s := h.on
	if s == nil {
		return
	}
	s.mu.Lock()
	k := s.consumerOf(h, c)
	s.mu.Unlock()
	if k == nil {
		return
	}
	k.mu.Lock()
	began := k.began
	k.mu.Unlock()
	if began {
		k.cancelled()
	}
}

// Wake implements queue.Handle.
func (h *remoteQueue) Wake(c *queue.Consumer) {
	s := h.on
	if s == nil {
		return
	}
	s.mu.Lock()
	k := s.consumerOf(h, c)
	if k != nil && !k.woken {
		k.woken = true
		s.woken = append(s.woken, k)
	}
	s.mu.Unlock()
	if k != nil {
		tasks.Signal(s.retry)
	}
}

// Get implements queue.Handle.
func (h *remoteQueue) Get(noAck bool) (piece queue.Piece, remaining int, ok bool, err error) {
	var ticket uint64
	if noAck && h.on != nil {
		ticket = h.on.connector.tickets.take(h.id, h.on.framer.born)
	}
	s, r, err := h.ask(&peerv1.Call{Method: peerv1.Method_METHOD_GET, NoAck: noAck, Ticket: ticket}, func(s *clientLink, r *peerv1.Reply) {
		if r.Piece != nil && !noAck { // the caller has timed out
			s.push(queuedOperation{h: h, settle: &queue.Settlement{Outcome: queue.Return,
				Ranges: []queue.Range{{First: r.Piece.First, Last: r.Piece.First}}}})
		}
	})
	if ticket != 0 {
		h.on.connector.returnTicket(ticket, r)
	}
	switch {
	case err != nil:
		return queue.Piece{}, 0, false, err
	case r.Piece == nil:
		return queue.Piece{}, int(r.Count), false, nil
	case !noAck && s.lost():
		return queue.Piece{}, 0, false, queue.ErrUnavailable
	}
	d := r.Piece
	return queue.Piece{Records: d.Records, Tail: d.Tail, First: d.First, Count: 1, Bytes: len(d.Records) + len(d.Tail),
		Redelivered: d.Redelivered, Failures: d.Failures, Attempts: d.Attempts}, int(r.Count), true, nil
}

// lost reports whether the link has ended. Its unsettled deliveries are requeued then and may have
// reached other consumers, so the client must not receive them.
func (s *clientLink) lost() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ended
}

// Purge implements queue.Handle.
func (h *remoteQueue) Purge() (int, error) {
	_, r, err := h.ask(&peerv1.Call{Method: peerv1.Method_METHOD_PURGE}, nil)
	if err != nil {
		return 0, err
	}
	return int(r.Count), nil
}

// Touch implements queue.Handle. Callers share a signal that is still queued. The lock puts that
// signal ahead of their next calls.
func (h *remoteQueue) Touch() {
	s := h.on
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if h.touched.CompareAndSwap(false, true) && !s.pushLocked(h.signalOf(peerv1.SignalKind_SIGNAL_KIND_TOUCH)) {
		h.touched.Store(false)
	}
}

func (s *clientLink) signal(h *remoteQueue, kind peerv1.SignalKind) bool {
	return s.push(h.signalOf(kind))
}

func (h *remoteQueue) signalOf(kind peerv1.SignalKind) queuedOperation {
	return queuedOperation{h: h, key: h.id, op: &peerv1.Operation{Signal: &peerv1.Signal{Kind: kind, Queue: h.id}}}
}

// Status implements queue.Handle.
func (h *remoteQueue) Status() (queue.Status, error) {
	_, r, err := h.ask(&peerv1.Call{Method: peerv1.Method_METHOD_STATUS}, nil)
	if err != nil {
		return queue.Status{}, err
	}
	s := r.GetStatus()
	return queue.Status{Ready: int(s.GetReady()), Unacked: int(s.GetUnacked()), Consumers: int(s.GetConsumers()),
		Resident: s.GetResident(), DeadLetters: int(s.GetLetters()), Delayed: int(s.GetDelayed())}, nil
}

// PrepareDelete implements queue.Handle.
func (h *remoteQueue) PrepareDelete(ifUnused, ifEmpty bool) (int, error) {
	m := &peerv1.Call{Method: peerv1.Method_METHOD_PREPARE_DELETE, IfUnused: ifUnused, IfEmpty: ifEmpty}
	_, r, err := h.ask(m, func(s *clientLink, r *peerv1.Reply) {
		if r.Failure == peerv1.Failure_FAILURE_NONE { // the caller has timed out
			s.signal(h, peerv1.SignalKind_SIGNAL_KIND_RESUME)
		}
	})
	if err != nil {
		return 0, err
	}
	return int(r.Count), nil
}

// Resume implements queue.Handle.
func (h *remoteQueue) Resume() {
	if s := h.on; s != nil {
		s.signal(h, peerv1.SignalKind_SIGNAL_KIND_RESUME)
	}
}

// Drop implements queue.Handle. It marks the proxy as deleted. The leader learns of the deletion
// from the metadata.
func (h *remoteQueue) Drop() {
	if h.gone.Swap(true) {
		return
	}
	h.links.forget(h)
	if s := h.on; s != nil {
		s.drop(h)
	}
}

// drop answers the sent operations of h and cancels its consumers. Queued operations are answered
// later.
func (s *clientLink) drop(h *remoteQueue) {
	var publications []answered
	var calls []*call
	var consumers []*remoteConsumer
	s.mu.Lock()
	for id, p := range s.sent {
		if p.h == h {
			publications = append(publications, answered{p, p.confirm, p.release})
			delete(s.sent, id)
		}
	}
	for id, c := range s.calls {
		if c.h == h {
			calls = append(calls, c)
			delete(s.calls, id)
		}
	}
	for _, c := range s.byID {
		if c.h == h {
			consumers = append(consumers, c)
		}
	}
	s.mu.Unlock()
	for _, a := range publications {
		if a.confirm {
			a.sent.refused = nil
		}
		a.sent.answer(a.confirm, a.release)
	}
	for _, c := range consumers {
		c.cancelled()
	}
	for _, c := range calls {
		c.answer(&peerv1.Reply{Failure: peerv1.Failure_FAILURE_GONE})
	}
	s.signal(h, peerv1.SignalKind_SIGNAL_KIND_FORGET)
}

// consumer returns the wire form of c.
func (h *remoteQueue) consumer(id uint64, c *queue.Consumer) *peerv1.Consumer {
	m := &peerv1.Consumer{Id: id, Tag: c.Tag, NoAck: c.NoAck, Exclusive: c.Exclusive, Priority: c.Priority,
		Prefetch: uint32(min(max(c.Prefetch, 0), math.MaxInt32)), SharedPrefetch: c.Shared.Limit(),
		Metered: c.Metered, FailsOver: c.FailsOver, Unthrottled: c.Unthrottled, Reading: encodeReading(c.Stream)}
	if r, ok := c.Receiver.(resumer); ok && c.NoAck && c.Stream == nil {
		m.Key, m.Received = r.Resumption()
	}
	if c.Returning && !h.isProtocol1() {
		m.Returning, m.Held, m.Served = true, appendRanges(nil, c.Held), c.Served
	}
	return m
}

// Claim implements handle.Leader.
func (h *remoteQueue) Claim(held []queue.Range) (void, taken []queue.Range, err error) {
	if h.isProtocol1() {
		return held, held, nil
	}
	m := &peerv1.Call{Method: peerv1.Method_METHOD_CLAIM, Unsettled: appendRanges(make([]uint64, 0, 2*len(held)), held)}
	_, r, err := h.ask(m, nil)
	if err != nil {
		return nil, nil, err
	}
	return rangesOf(r.Void), rangesOf(r.Taken), nil
}

// Greet implements handle.Greeter.
func (h Queue) Greet() (engineID uint64, err error) {
	if h.isProtocol1() {
		return rand.Uint64() | 1, nil
	}
	h.epoch.Store(0)
	_, r, err := h.ask(&peerv1.Call{Method: peerv1.Method_METHOD_CLAIM}, nil)
	if err != nil {
		return 0, err
	}
	if r.Lineage == 0 { // still a quorum queue there: that node's metadata lags
		return 0, queue.ErrUnavailable
	}
	h.epoch.Store(r.Reign)
	return r.Lineage, nil
}
