package peer

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

const (
	// windowMessages and windowBytes bound what is on its way to a consumer, or kept there because its receiver refuses it. One
	// message may be larger.
	windowMessages = 16384
	windowBytes    = 1 << 20
	// smallWindow is the window in bytes while over a link as a whole more than manyBytes are on their way.
	smallWindow = 32 << 10
	manyBytes   = 8 << 20
	// creditMessages and creditBytes are what a receiver takes until the leader must be told. They are less than the smallest window.
	creditMessages = windowMessages / 64
	creditBytes    = smallWindow / 2
	// stallTime is how long refused deliveries are kept at least before they are returned.
	stallTime = 50 * time.Millisecond
)

// remoteConsumer is a consumer of a queue of another node, as this node sees it.
type remoteConsumer struct {
	s  *clientLink
	h  *remoteQueue
	c  *queue.Consumer
	id uint64

	// open is the number of deliveries that the receiver has and that are not settled; over is set, with clientLink.mu held, when
	// no more can come. Then the one that brings open to zero takes the consumer out of the link.
	open atomic.Int64
	over bool

	woken bool // it is in clientLink.woken; guarded by clientLink.mu

	mu      sync.Mutex // held while the receiver is called
	ended   bool       // the receiver is not called any more
	began   bool       // the receiver has got something, or Consume has returned: it must be told of the end
	blocked bool       // Reserve has refused something; Wake will come
	kept    []queue.Piece
	stalls  int  // how often kept was looked at since the receiver refused it
	watched bool // it is in clientLink.stalled
	flow    flowState
	// recalled says that the leader waits for an answer behind what is returned next.
	recalled bool

	// taken since the leader was told
	messages, bytes atomic.Int64
	crediting       atomic.Bool // it is in clientLink.crediting
}

// flowState says whether the leader sends. What the receiver refuses is returned when the leader has paused, all at once, so that the
// queue has it as if it had never been delivered.
type flowState uint8

const (
	flowOpen    flowState = iota
	flowPausing           // the leader was asked to pause
	flowPaused            // it has paused, and has everything back that the receiver did not take
)

// deliver takes what has come for the consumer; inline is for Receiver.Flush.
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

// offer gives pieces to the receiver and keeps what it refuses. mu is held, kept is empty or pieces.
func (c *remoteConsumer) offer(pieces []queue.Piece, inline bool) {
	n := 0
	for i := range pieces {
		n += pieces[i].Count
	}
	granted := c.c.Receiver.Reserve(c.c, n)
	if granted >= n {
		c.kept = nil
		c.hand(pieces, n, inline)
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
		c.hand(give, granted, inline)
	}
	if !c.c.NoAck && !c.watched {
		c.watched = true
		c.s.stall(c)
	}
}

// hand delivers n messages; inline is for Receiver.Flush. mu is held.
func (c *remoteConsumer) hand(pieces []queue.Piece, n int, inline bool) {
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

// credit notes that deliveries were taken. The leader learns of it with whatever is sent next, and at once when it is much.
func (c *remoteConsumer) credit(n, bytes int) {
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

// creditTaken returns what was taken since the last call, nil if that is nothing. It may come when credit has counted the messages and not
// yet their bytes: those go alone the next time.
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

// abandon is call.late for the question that attaches c. If c has ended because there was no answer, the leader was told so; but it may have
// heard that before it had the consumer. Otherwise c got something before the answer, and goes on.
func (c *remoteConsumer) abandon(r *peerv1.Reply) {
	c.mu.Lock()
	ended := c.ended
	c.mu.Unlock()
	if ended && r.Failure == peerv1.Failure_FAILURE_NONE {
		c.signal(peerv1.SignalKind_SIGNAL_KIND_ABANDON)
	}
}

// putBack returns pieces, which the receiver has not seen, to the queue. What needs no acknowledgement has left the queue and
// is lost, as with any consumer that goes. mu is held.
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

// stall has giveBack called in a while.
func (s *clientLink) stall(c *remoteConsumer) {
	s.mu.Lock()
	if !s.ended {
		s.stalled = append(s.stalled, c)
	}
	s.mu.Unlock()
	signal(s.retry)
}

// giveBack begins to return what is kept if the receiver has refused it for a while: others may want it.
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

// paused notes that nothing is on its way any more.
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

// resume goes on after Wake.
func (c *remoteConsumer) resume() {
	c.s.mu.Lock()
	c.woken = false
	c.s.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return
	}
	c.blocked = false
	if c.flow == flowPaused {
		c.pull()
	}
	if len(c.kept) > 0 {
		c.offer(c.kept, false)
	}
}

// close ends the receiver's part. With lost the deliveries that need no acknowledgement are given to it whatever it says, because
// the queue does not have them any more; others are left to the leader, or returned if back is set. It reports whether the
// receiver is to be told of the end. mu is held.
func (c *remoteConsumer) close(back bool) (tell bool) {
	if c.ended {
		return false
	}
	c.ended = true
	c.c.WatchShared(nil)
	kept := c.kept
	c.kept = nil
	switch {
	case len(kept) == 0:
	case c.c.NoAck:
		n := 0
		for i := range kept {
			n += kept[i].Count
		}
		c.hand(kept, n, false)
	case back:
		c.putBack(kept)
	}
	return c.began
}

// cancelled handles the end of the queue. Nothing more is settled behind that.
func (c *remoteConsumer) cancelled() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.s.remove(c)
	c.signal(peerv1.SignalKind_SIGNAL_KIND_ABANDON)
	if c.close(false) {
		c.c.Receiver.Cancelled(c.c)
	}
}

// lost handles the end of the link.
func (c *remoteConsumer) lost() { c.cancelled() }

// detach handles the answer to Cancel, behind which nothing comes: what the receiver has not taken goes back.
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

// remove takes c out of the link: its deliveries cannot be settled any more.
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

// turn notes whether it is the active consumer of a queue with a single active consumer.
func (c *remoteConsumer) turn(active bool) {
	if active {
		c.c.SetActivity(queue.SingleActive)
	} else {
		c.c.SetActivity(queue.Waiting)
	}
}
