package peer

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

const (
	// maxUnsent is how many bytes of deliveries may be unsent before consumers are throttled.
	maxUnsent = 8 << 20
	// Releases of publisher budget travel with other traffic, because a frame of their own costs
	// both nodes several wake-ups. They are sent alone once they cover maxWithheld bytes, or after
	// releaseDelay.
	maxWithheld  = 64 << 10
	releaseDelay = 5 * time.Millisecond
)

// eventOutbox holds what the server side of a link has yet to send.
type eventOutbox struct {
	s      *serverLink
	spoke  atomic.Bool
	writes writeSignal
	w      *eventWriter

	mu        sync.Mutex // guards the fields below; no callback runs with it held
	closed    bool
	pending   []outgoing
	answers   peerv1.LinkResponse // the next response, without its events
	unawaited []uint64            // more of answers.Done, for which no write is requested
	unsent    int                 // bytes of deliveries that are pending or being sent
	throttled []*subscription     // waiting for unsent to fall
	withheld  int                 // bytes covered by the releases in answers
	late      *time.Timer         // fires after releaseDelay
	ticking   bool                // late is running
}

// outgoing is either a piece (a run of consecutive messages) for a subscription, or an event.
type outgoing struct {
	sub   *subscription
	piece queue.Piece
	event *peerv1.Event
	key   uint64 // event's key in the interleaver
}

func newEventOutbox(s *serverLink) *eventOutbox {
	o := &eventOutbox{s: s, writes: newWriteSignal()}
	o.w = newEventWriter(o)
	return o
}

func (o *eventOutbox) requestWrite() { o.writes.request() }

func (o *eventOutbox) push(e outgoing) {
	o.mu.Lock()
	o.pushLocked(e)
	o.mu.Unlock()
	o.requestWrite()
}

func (o *eventOutbox) pushLocked(e outgoing) {
	if !o.closed {
		o.pending = append(o.pending, e)
	}
}

func (o *eventOutbox) close() {
	o.mu.Lock()
	o.closed = true
	o.pending, o.throttled = nil, nil
	o.answers.Reset()
	if o.late != nil {
		o.late.Stop()
	}
	o.mu.Unlock()
	o.requestWrite()
}

// deliver queues pieces for sub. A small amount from a queue is left for subscription.Flush.
func (o *eventOutbox) deliver(sub *subscription, pieces []queue.Piece, bytes int) {
	o.mu.Lock()
	o.unsent += bytes
	for i := range pieces {
		o.pushLocked(outgoing{sub: sub, piece: pieces[i]})
	}
	if o.unsent > smallFrame || sub.c.Stream != nil {
		o.requestWrite()
	}
	o.mu.Unlock()
}

// congested reports whether more than maxUnsent bytes are unsent. If so, sub.unblock is called when
// there is room again.
func (o *eventOutbox) congested(sub *subscription) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.unsent <= maxUnsent || o.closed {
		return false
	}
	if !sub.throttled {
		sub.throttled = true
		o.throttled = append(o.throttled, sub)
	}
	return true
}

// done answers publication id with the result in b.
func (o *eventOutbox) done(id uint64, refused []uint32, b *queue.Batch) {
	o.mu.Lock()
	if b.Unstored() {
		o.answers.Unkept = append(o.answers.Unkept, id)
	}
	if len(refused) > 0 {
		o.answers.Refusals = append(o.answers.Refusals, &peerv1.Refusal{Id: id, Indexes: refused, Lost: b.Lost()})
	}
	o.answer(&o.answers.Done, id)
}

// read counts size bytes of publications as read. The count goes with the next frame, and triggers
// one when it reaches reportedBytes.
func (o *eventOutbox) read(size int) {
	o.mu.Lock()
	before := o.answers.Read
	o.answers.Read += uint64(size)
	if before < reportedBytes && o.answers.Read >= reportedBytes {
		o.requestWrite()
	}
	o.mu.Unlock()
}

// released returns the budget for publication id, of size bytes, to its publisher. For behind, see
// queue.Flow.
func (o *eventOutbox) released(id uint64, size int, behind bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return
	}
	o.answers.Released = append(o.answers.Released, id)
	if behind {
		o.answers.Behind = append(o.answers.Behind, id)
	}
	before := o.withheld
	o.withheld += size
	if o.withheld < maxWithheld {
		o.writeLate()
	} else if before < maxWithheld {
		o.requestWrite()
	}
}

// doneSoon confirms publication id, for which no client waits. The answer travels like a release.
func (o *eventOutbox) doneSoon(id uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.closed {
		o.unawaited = append(o.unawaited, id)
		o.writeLate()
	}
}

// writeLate schedules release. mu is held.
func (o *eventOutbox) writeLate() {
	if o.late == nil {
		o.late = time.AfterFunc(releaseDelay, o.release)
	} else if !o.ticking {
		o.late.Reset(releaseDelay)
	}
	o.ticking = true
}

// release sends the answers that have waited long enough.
func (o *eventOutbox) release() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ticking = false
	if len(o.answers.Released)+len(o.unawaited) > 0 {
		o.requestWrite()
	}
}

// settled answers settlement id: it is durable unless failed is set.
func (o *eventOutbox) settled(id uint64, failed bool) {
	o.mu.Lock()
	if failed {
		o.answers.Unsettled = append(o.answers.Unsettled, id)
	}
	o.answer(&o.answers.Settled, id)
}

// answer appends id to a list of answers. It releases mu, which must be held.
func (o *eventOutbox) answer(list *[]uint64, id uint64) {
	first := len(*list) == 0
	if *list = append(*list, id); o.closed {
		o.answers.Reset()
	}
	o.mu.Unlock()
	if first {
		o.requestWrite()
	}
}

// encodePiece returns the wire form of p.
func encodePiece(consumer uint64, p *queue.Piece) *peerv1.Deliver {
	records, tail := p.Records[:min(p.Bytes-len(p.Tail), len(p.Records))], p.Tail
	// A large record loaded from disk includes its body. Split that off for chunking.
	if p.Count == 1 && len(tail) == 0 && len(records) > chunkBytes {
		head := len(records) - block.BodyLenOf(records)
		records, tail = records[:head:head], records[head:]
	}
	return &peerv1.Deliver{Consumer: consumer, First: p.First, Count: uint32(p.Count), Redelivered: p.Redelivered,
		Failures: p.Failures, Attempts: p.Attempts, Records: records, Tail: tail}
}

// eventWriter encodes and sends the content of the outbox. mu guards it.
type eventWriter struct {
	o      *eventOutbox
	mu     sync.Mutex
	seq    interleaver[*peerv1.Event]
	bodies sentBodies
	list   []outgoing // taken from the outbox; list[at:] is not encoded yet
	at     int

	events []keyedEvent
	sub    *subscription // receiver of the last event, if that is a delivery
	owned  bool          // the last event's records are a copy
	bytes  int           // size of the deliveries in the frame
	out    []*peerv1.Event
}

type keyedEvent struct {
	event *peerv1.Event
	key   uint64
	size  int
}

func newEventWriter(o *eventOutbox) *eventWriter {
	w := &eventWriter{o: o}
	w.seq.body = func(e *peerv1.Event) (*[]byte, *bool) {
		switch {
		case e.Deliver != nil:
			return &e.Deliver.Tail, &e.Deliver.TailBefore
		case e.Reply != nil && e.Reply.Piece != nil:
			return &e.Reply.Piece.Tail, &e.Reply.Piece.TailBefore
		}
		return nil, nil
	}
	w.seq.chunk = func(c *peerv1.Chunk) *peerv1.Event { return &peerv1.Event{Chunk: c} }
	return w
}

var errClosed = errors.New("closed")

// write is the writer's loop. It runs until the outbox is closed or the connection breaks.
func (o *eventOutbox) write() error {
	for {
		<-o.writes.wake
		for more := true; more; {
			o.w.mu.Lock()
			err := o.w.next(true)
			more = o.w.more()
			o.w.mu.Unlock()
			if errors.Is(err, errClosed) {
				return nil
			}
			if err != nil {
				return fmt.Errorf("send: %w", err)
			}
		}
	}
}

// writeNow sends what is pending without blocking. It returns false if data is left or another
// goroutine is writing.
func (o *eventOutbox) writeNow() bool {
	if o.s.framer.direct == nil || !o.w.mu.TryLock() {
		return false
	}
	defer o.w.mu.Unlock()
	if o.w.more() {
		return false
	}
	return o.w.next(false) == nil && !o.w.more()
}

// writeLast is writeNow for a queue's runner, which writes only a small frame that nobody else is
// about to write.
func (o *eventOutbox) writeLast() bool {
	o.mu.Lock()
	small := o.unsent <= smallFrame && len(o.throttled) == 0
	o.mu.Unlock()
	return small && o.writes.held.Load() == 0 && len(o.writes.wake) == 0 && o.writeNow()
}

// more reports whether the writer holds unsent data.
func (w *eventWriter) more() bool {
	return w.at < len(w.list) || len(w.seq.late) > 0 || len(w.o.s.framer.rest) > 0
}

// next sends about batchBytes of what is pending.
func (w *eventWriter) next(wait bool) error {
	m := &peerv1.LinkResponse{}
	if !w.take(m) {
		return errClosed
	}
	w.encode()
	if len(w.events)+len(w.seq.late) == 0 && w.o.spoke.Load() && proto.Size(m) == 0 {
		return w.o.s.framer.finish() // already sent by another goroutine; no heartbeat is due
	}
	return w.send(m, wait)
}

// take moves the answers into m, and refills list if it is exhausted. It returns false if the
// outbox is closed.
func (w *eventWriter) take(m *peerv1.LinkResponse) bool {
	o := w.o
	used := w.at == len(w.list)
	next := w.list[:0]
	if used {
		clear(w.list)
		if w.at = 0; cap(next) > keptEntries {
			next = nil
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return false
	}
	if used {
		w.list, o.pending = o.pending, next
	}
	a := &o.answers
	m.Refusals, m.Done, m.Released, m.Settled = a.Refusals, a.Done, a.Released, a.Settled
	m.Unkept, m.Unsettled, m.Read, m.Behind = a.Unkept, a.Unsettled, a.Read, a.Behind
	m.Done, o.unawaited = append(m.Done, o.unawaited...), o.unawaited[:0]
	a.Reset()
	o.withheld = 0
	if o.ticking {
		o.ticking = false
		o.late.Stop()
	}
	return true
}

// encode turns about batchBytes of list into events, merging consecutive pieces.
func (w *eventWriter) encode() {
	size := 0
	w.sub = nil
	for ; w.at < len(w.list) && size < batchBytes; w.at++ {
		e := &w.list[w.at]
		if e.sub == nil {
			w.events = append(w.events, keyedEvent{e.event, e.key, eventSize(e.event)})
			size += eventSize(e.event)
			w.sub = nil
			continue
		}
		w.bytes += e.piece.Bytes
		size += e.piece.Bytes + pieceBytes
		if w.sub == e.sub && !readsPacked(&e.sub.c) && w.join(&e.piece) {
			continue
		}
		w.events = append(w.events, keyedEvent{&peerv1.Event{Deliver: encodePiece(e.sub.id, &e.piece)}, e.sub.h.ID(), e.piece.Bytes})
		w.sub, w.owned = e.sub, false
	}
}

// pieceBytes estimates the size of a delivery without its records.
const pieceBytes = 32

func eventSize(e *peerv1.Event) int {
	p := e.GetReply().GetPiece()
	return pieceBytes + len(p.GetRecords()) + len(p.GetTail())
}

// join merges p into the last event if it can, and reports whether it did.
func (w *eventWriter) join(p *queue.Piece) bool {
	k := &w.events[len(w.events)-1]
	d := k.event.Deliver
	if d.First+uint64(d.Count) != p.First || d.Redelivered != p.Redelivered || d.Failures != p.Failures || d.Attempts != p.Attempts || len(d.Tail) > 0 ||
		len(p.Tail) > 0 || len(d.Records)+p.Bytes > block.TargetLen {
		return false
	}
	if !w.owned {
		d.Records, w.owned = append(block.GetArena(len(d.Records)+p.Bytes), d.Records...), true
	}
	d.Records = append(block.Grow(d.Records, p.Bytes), p.Records[:p.Bytes]...)
	d.Count += uint32(p.Count)
	k.size += p.Bytes
	return true
}

func (w *eventWriter) send(m *peerv1.LinkResponse, wait bool) error {
	for i := range w.events {
		e := &w.events[i]
		w.out = w.seq.add(w.out, e.key, e.event, e.size)
		*e = keyedEvent{}
	}
	w.events = w.events[:0]
	if len(w.seq.late) > 0 {
		w.out = w.seq.round(w.out)
	}
	m.ClearBodies = w.bodies.expire(w.o.s.protocol)
	for _, e := range w.out {
		if d := e.Deliver; d != nil && w.o.s.protocol >= sharingProtocol {
			w.bodies.packDeliver(d, w.o.s.protocol)
		}
	}
	m.Events = w.out
	w.o.spoke.Store(true)
	err := w.o.s.framer.send(m, wait)
	clear(w.out)
	w.out = w.out[:0]
	w.sent()
	return err
}

// sent accounts for a sent frame and wakes the throttled subscriptions if there is room.
func (w *eventWriter) sent() {
	o := w.o
	o.mu.Lock()
	o.unsent -= w.bytes
	w.bytes = 0
	var wake []*subscription
	if o.unsent <= maxUnsent/2 {
		wake, o.throttled = o.throttled, nil
		for _, sub := range wake {
			sub.throttled = false
		}
	}
	o.mu.Unlock()
	for _, sub := range wake {
		sub.unblock()
	}
}
