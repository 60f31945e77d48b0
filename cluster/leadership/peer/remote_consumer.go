package peer

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

const (
	// windowMessages and windowBytes bound a consumer's deliveries that are in flight or buffered
	// on its node. A single message may be larger.
	windowMessages = 16384
	windowBytes    = 1 << 20
	// smallWindow replaces windowBytes while the whole link has more than busyLinkBytes in flight.
	smallWindow   = 32 << 10
	busyLinkBytes = 8 << 20
	// creditMessages and creditBytes are how much a receiver may accept before credit must be sent.
	// They are less than the smallest window.
	creditMessages = windowMessages / 64
	creditBytes    = smallWindow / 2
	// stallTime is the minimum time that refused deliveries are buffered before they are returned.
	stallTime = 50 * time.Millisecond
)

// remoteConsumer is the client side of a consumer. Its counterpart on the leader is a subscription.
type remoteConsumer struct {
	s  *clientLink
	h  *remoteQueue
	c  *queue.Consumer
	id uint64

	// open counts the receiver's unsettled deliveries. over is set, with clientLink.mu held, when
	// no more can arrive. The consumer is removed from the link once over is set and open is zero.
	open atomic.Int64
	over bool

	woken bool // it is in clientLink.woken; guarded by clientLink.mu

	mu      sync.Mutex // held while the receiver is called
	ended   bool       // the receiver must not be called again
	began   bool       // attached or delivered to, so it must be notified of the end
	blocked bool       // Reserve refused the pieces in kept; Wake will follow
	kept    []queue.Piece
	stalls  int  // calls to giveBack since that refusal
	watched bool // it is in clientLink.stalled
	flow    flowState
	// recalled is set while a Recall must be answered after the next return of deliveries.
	recalled bool
	passed   int64 // messages that were delivered or returned

	// messages and bytes are the credit that has not been sent yet.
	messages, bytes atomic.Int64
	crediting       atomic.Bool // it is in clientLink.crediting

	report creditReport
	age    streamAge
}

// flowState tracks whether the leader is sending. Refused deliveries are returned all at once after
// the leader has paused, so that the queue can treat them as never delivered.
type flowState uint8

const (
	flowOpen    flowState = iota
	flowPausing           // the leader was asked to pause
	flowPaused            // it has paused, and the refused deliveries are returned
)

// deliver handles pieces from the leader. inline is passed to Receiver.Flush.
func (c *remoteConsumer) deliver(pieces []queue.Piece, inline bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.ended:
		c.putBack(pieces)
	case c.blocked:
		c.began = true
		c.kept = append(c.kept, pieces...)
	default:
		c.began = true
		c.offer(pieces, inline)
	}
}

// offer passes pieces to the receiver and buffers those it refuses. mu is held, and kept is empty
// or is pieces itself.
func (c *remoteConsumer) offer(pieces []queue.Piece, inline bool) {
	if c.c.Stream != nil {
		c.offerSingly(pieces, inline)
		return
	}
	n := 0
	for i := range pieces {
		n += pieces[i].Count
	}
	c.c.Expect(pieces...)
	granted := c.c.Receiver.Reserve(c.c, n)
	if granted >= n {
		c.kept = nil
		c.deliverNow(pieces, n, inline)
		return
	}
	c.blocked, c.stalls = true, 0
	var give, keep []queue.Piece
	left := max(granted, 0)
	for i, p := range pieces {
		if p.Count > left {
			if left > 0 {
				var head queue.Piece
				head, p = split(p, left)
				give = append(give, head)
			}
			keep = append(append(keep, p), pieces[i+1:]...)
			break
		}
		give = append(give, p)
		left -= p.Count
	}
	c.kept = keep
	if len(give) > 0 {
		c.deliverNow(give, granted, inline)
	}
	if !c.c.NoAck && !c.watched {
		c.watched = true
		c.s.stall(c)
	}
}

// deliverNow delivers the n messages in pieces. inline is passed to Receiver.Flush. mu is held.
func (c *remoteConsumer) deliverNow(pieces []queue.Piece, n int, inline bool) {
	bytes := 0
	for i := range pieces {
		bytes += pieces[i].Bytes
	}
	if !c.c.NoAck {
		c.open.Add(int64(n))
	}
	c.c.Receiver.Deliver(c.c, pieces)
	c.c.Receiver.Flush(c.c, inline)
	c.credit(n, bytes)
}

// credit adds to the unsent credit. It goes with the next frame, and triggers one when it is large.
func (c *remoteConsumer) credit(n, bytes int) {
	c.passed += int64(n)
	messages, size := c.messages.Add(int64(n)), c.bytes.Add(int64(bytes))
	if !c.crediting.Swap(true) {
		c.s.mu.Lock()
		if !c.s.ended {
			c.s.crediting = append(c.s.crediting, c)
		}
		c.s.mu.Unlock()
	}
	if messages >= creditMessages || size >= creditBytes {
		c.s.requestWrite()
	}
}

// creditTaken removes and returns the unsent credit, or nil. If it races with credit it may see the
// messages without their bytes, which are then sent next time.
func (c *remoteConsumer) creditTaken() *peerv1.Operation {
	messages, bytes := c.messages.Swap(0), c.bytes.Swap(0)
	if messages == 0 && bytes == 0 {
		return nil
	}
	return &peerv1.Operation{Credit: &peerv1.Credit{Consumer: c.id, Messages: uint32(messages), Bytes: uint64(bytes)}}
}

func (c *remoteConsumer) signal(kind peerv1.SignalKind) {
	c.s.push(queuedOperation{h: c.h, key: c.h.id, op: &peerv1.Operation{Signal: &peerv1.Signal{Kind: kind, Queue: c.h.id, Consumer: c.id}}})
}

// abandon handles a late reply to Consume. If c ended on the timeout, the leader may have received
// ABANDON before it attached c, so the signal is repeated. Otherwise c received a delivery before
// the timeout, and continues.
func (c *remoteConsumer) abandon(r *peerv1.Reply) {
	c.mu.Lock()
	ended := c.ended
	c.mu.Unlock()
	if ended && r.Failure == peerv1.Failure_FAILURE_NONE {
		c.signal(peerv1.SignalKind_SIGNAL_KIND_ABANDON)
	}
}

// putBack returns pieces that the receiver has not seen to the queue. No-ack deliveries have left
// the queue and are lost, as for any consumer that ends. mu is held.
func (c *remoteConsumer) putBack(pieces []queue.Piece) {
	if len(pieces) == 0 {
		return
	}
	n, bytes := 0, 0
	var ranges []queue.Range
	for i := range pieces {
		p := &pieces[i]
		n += p.Count
		bytes += p.Bytes
		ranges = append(ranges, queue.Range{First: p.First, Last: p.First + uint64(p.Count) - 1})
	}
	if !c.c.NoAck {
		c.s.push(queuedOperation{h: c.h, consumer: c.id, settle: &queue.Settlement{Outcome: queue.Return, Ranges: ranges}})
	}
	c.credit(n, bytes)
}

// stall schedules a call to c.giveBack.
func (s *clientLink) stall(c *remoteConsumer) {
	s.mu.Lock()
	if !s.ended {
		s.stalled = append(s.stalled, c)
	}
	s.mu.Unlock()
	tasks.Signal(s.retry)
}

// giveBack starts returning the buffered deliveries once they have been refused for stallTime, so
// that other consumers can have them.
func (c *remoteConsumer) giveBack() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.watched = false
	if !c.blocked || c.ended || c.flow != flowOpen {
		return
	}
	if c.stalls++; c.stalls < 2 {
		c.watched = true
		c.s.stall(c)
		return
	}
	c.pause()
}

// pause asks the leader to send nothing more. mu is held.
func (c *remoteConsumer) pause() {
	c.flow = flowPausing
	c.signal(peerv1.SignalKind_SIGNAL_KIND_PAUSE)
}

// paused handles the leader's answer to pause. No deliveries are in flight any more.
func (c *remoteConsumer) paused() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended || c.flow != flowPausing {
		return
	}
	if c.recalled {
		c.recalled = false
		defer c.signal(peerv1.SignalKind_SIGNAL_KIND_RECALLED)
	}
	if !c.blocked {
		c.pull()
		return
	}
	c.flow = flowPaused
	c.putBack(c.kept)
	c.kept = nil
}

// pull asks for deliveries again. mu is held.
func (c *remoteConsumer) pull() {
	c.flow = flowOpen
	c.signal(peerv1.SignalKind_SIGNAL_KIND_PULL)
}

// resume offers the buffered deliveries again after Wake.
func (c *remoteConsumer) resume() {
	defer c.endIfRefused()
	c.s.mu.Lock()
	c.woken = false
	c.s.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return
	}
	c.blocked = false
	c.dropOld()
	c.tellLimit()
	if c.flow == flowPaused {
		c.pull()
	}
	if len(c.kept) > 0 {
		c.offer(c.kept, false)
	}
}

// close stops calls to the receiver. Buffered no-ack deliveries are forced on it, because the queue
// no longer holds them. Others are returned if back is set, and otherwise left for the leader to
// requeue. It reports whether the receiver must be notified of the end. mu is held.
func (c *remoteConsumer) close(back bool) (tell bool) {
	if c.ended {
		return false
	}
	c.ended = true
	c.c.WatchShared(nil)
	kept := c.kept
	c.kept = nil
	switch {
	case len(kept) == 0, c.c.Stream != nil: // a stream still has them
	case c.c.NoAck:
		n := 0
		for i := range kept {
			n += kept[i].Count
		}
		c.deliverNow(kept, n, false)
	case back:
		c.putBack(kept)
	}
	return c.began
}

// cancelled ends the consumer because its engine or link has ended. Its deliveries can no longer be
// settled.
func (c *remoteConsumer) cancelled() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.s.remove(c)
	c.signal(peerv1.SignalKind_SIGNAL_KIND_ABANDON)
	if c.close(false) {
		c.c.Receiver.Cancelled(c.c)
	}
}

// detach handles the reply to Cancel, which follows the last delivery. It returns the buffered
// deliveries to the queue.
func (c *remoteConsumer) detach() {
	c.mu.Lock()
	c.close(true)
	c.mu.Unlock()
	c.s.mu.Lock()
	c.over = true
	if c.open.Load() == 0 {
		c.s.removeLocked(c)
	}
	c.s.mu.Unlock()
}

// settled notes that n deliveries are settled. clientLink.mu is held.
func (c *remoteConsumer) settled(n int64) {
	if c.open.Add(-n) == 0 && c.over {
		c.s.removeLocked(c)
	}
}

// remove unregisters c. Its deliveries can no longer be settled.
func (s *clientLink) remove(c *remoteConsumer) {
	s.mu.Lock()
	s.removeLocked(c)
	s.mu.Unlock()
}

func (s *clientLink) removeLocked(c *remoteConsumer) {
	if s.consumers[c.c] == c {
		delete(s.consumers, c.c)
	}
	delete(s.byID, c.id)
}

// setActive records whether c is the active consumer of a single-active-consumer queue.
func (c *remoteConsumer) setActive(active bool) {
	if active {
		c.c.SetActivity(queue.SingleActive)
	} else {
		c.c.SetActivity(queue.Waiting)
	}
}
