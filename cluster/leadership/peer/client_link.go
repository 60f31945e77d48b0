package peer

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/clock"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// clientLink is the client side of one connection. A reconnect creates a new one, and the consumers
// and deliveries of the old one become invalid.
type clientLink struct {
	connector *connector
	framer    *framer
	protocol  uint32
	heard     atomic.Bool // a frame arrived since the last tick of watch
	spoke     atomic.Bool // a frame was sent since the last tick of watch
	writes    writeSignal // wakes the writer
	writer    *operationWriter
	retry     chan struct{} // capacity 1; wakes retryStalled
	over      chan struct{} // closed once no receiver will be called again

	mu          sync.Mutex // mu guards the fields below. Only queue.Flow is called with it held.
	ended       bool
	pending     []queuedOperation
	noticeBytes int // bytes of notices in pending
	backlog     backlog
	coalescer   sendCoalescer
	id          uint64 // last id assigned to a call, consumer or settlement
	sent        map[uint64]*sentPublications
	calls       map[uint64]*call
	settles     map[uint64]pendingSettlement
	consumers   map[*queue.Consumer]*remoteConsumer
	byID        map[uint64]*remoteConsumer
	woken       []*remoteConsumer
	stalled     []*remoteConsumer
	crediting   []*remoteConsumer // consumers with credit to send in the next frame

	// Owned by the reader.
	asm      assembler
	bodies   receivedBodies
	pieces   []queue.Piece
	answered []answered
	durable  []pendingSettlement
}

// queuedOperation is an operation waiting to be sent. Exactly one of pub, settle and op is set.
type queuedOperation struct {
	h        *remoteQueue // nil for notices and for operations that name only a consumer
	pub      *queue.Publication
	settle   *queue.Settlement
	consumer uint64 // id of settle's consumer
	id       uint64 // id of settle if it needs an answer, else 0
	op       *peerv1.Operation
	key      uint64 // op's key in the interleaver
}

// maxNotices bounds the bytes of unsent notices. A single notice may exceed it.
const maxNotices = 16 << 20

func newClientLink(k *connector, framer *framer, version uint32) *clientLink {
	s := &clientLink{
		connector: k, framer: framer, protocol: version,
		writes: newWriteSignal(), retry: make(chan struct{}, 1), over: make(chan struct{}),
		sent: make(map[uint64]*sentPublications), calls: make(map[uint64]*call), settles: make(map[uint64]pendingSettlement),
		consumers: make(map[*queue.Consumer]*remoteConsumer), byID: make(map[uint64]*remoteConsumer),
	}
	s.writer = newOperationWriter(s)
	return s
}

// serve runs the link until the connection breaks, the other node falls silent or ctx ends. All
// operations have been answered when it returns.
func (s *clientLink) serve(ctx context.Context) error {
	var wg sync.WaitGroup
	failed := make(chan error, 2)
	done := make(chan struct{})
	wg.Go(func() { failed <- s.read() })
	wg.Go(func() { failed <- s.write(done) })
	wg.Go(func() { s.retryStalled(done) })
	err := watch(ctx, s.connector.links.opts.LinkTimeout, failed, &s.heard, &s.spoke, s.requestWrite)
	_ = s.framer.conn.Close() // unblocks the reader and the writer
	close(done)
	s.end()
	close(s.over)
	s.connector.current.CompareAndSwap(s, nil) // last, so that Cancel knows what to wait for
	wg.Wait()
	s.bodies.close()
	s.writer.bodies.close()
	return err
}

// watch returns when ctx ends, a goroutine fails, or nothing has arrived for timeout plus at most
// one tick. It counts ticks instead of reading a clock, so that a process that was suspended does
// not blame its peers for the silence. It calls poke so that a frame is sent at least every two
// ticks.
func watch(ctx context.Context, timeout time.Duration, failed <-chan error, heard, spoke *atomic.Bool, poke func()) error {
	const ticks = 10 // per timeout
	ticker := clock.NewTicker(timeout / ticks)
	defer ticker.Stop()
	for silent := -1; ; { // the first tick may come at once
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-failed:
			return err
		case <-ticker.C():
		}
		if silent++; heard.Swap(false) {
			silent = 0
		}
		if silent == ticks {
			return fmt.Errorf("%w for %v", errSilent, timeout)
		}
		if !spoke.Swap(false) {
			poke() // an empty frame is a heartbeat
		}
	}
}

func (s *clientLink) requestWrite() { s.writes.request() }

// push queues e for sending. It returns false if the link has ended.
func (s *clientLink) push(e queuedOperation) bool {
	s.mu.Lock()
	ok := s.pushLocked(e)
	s.mu.Unlock()
	return ok
}

// pushLocked is push with mu held.
func (s *clientLink) pushLocked(e queuedOperation) bool {
	if s.ended {
		return false
	}
	if e.pub != nil {
		s.backlog.add(e.pub)
	}
	s.pending = append(s.pending, e)
	if len(s.pending) == 1 || s.coalescer.waits {
		s.requestWrite()
	}
	return true
}

func (s *clientLink) notify(n *peerv1.Notice) bool {
	size := noticeSize(n)
	n = ownNotice(n)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.noticeBytes > 0 && s.noticeBytes+size > maxNotices {
		return false
	}
	if !s.pushLocked(queuedOperation{op: &peerv1.Operation{Notice: n}, key: noticeKey}) {
		return false
	}
	s.noticeBytes += size
	return true
}

// consumerOf returns the link's consumer for c, nil if it has none. mu is held.
func (s *clientLink) consumerOf(h *remoteQueue, c *queue.Consumer) *remoteConsumer {
	if k := s.consumers[c]; k != nil && k.h == h {
		return k
	}
	return nil
}

// end fails everything that waits for the other node. It is called once, after the connection is
// closed.
func (s *clientLink) end() {
	s.mu.Lock()
	s.ended = true
	pending, sent, calls, settles, consumers := s.pending, s.sent, s.calls, s.settles, s.byID
	held := s.backlog.remove(s.backlog.bytes)
	if s.coalescer.timer != nil {
		s.coalescer.timer.Stop()
	}
	s.pending, s.sent, s.calls, s.settles, s.byID = nil, nil, nil, nil, nil
	s.consumers, s.woken, s.stalled, s.crediting = nil, nil, nil, nil
	s.mu.Unlock()
	release(held)
	for _, p := range sent {
		p.refuse()
	}
	for i := range pending {
		pending[i].fail()
	}
	for _, w := range settles {
		w.failed = !w.h.gone.Load()
		w.answer(queue.ErrUnavailable)
	}
	for _, c := range consumers {
		c.cancelled()
	}
	for _, c := range calls {
		c.answer(nil)
	}
}

// fail answers an operation that was not sent.
func (e *queuedOperation) fail() {
	switch {
	case e.pub != nil && e.h.gone.Load():
		taken(e.pub)
	case e.pub != nil:
		refuse(e.pub)
	case e.op != nil && e.op.Signal != nil && e.op.Signal.Kind == peerv1.SignalKind_SIGNAL_KIND_TOUCH:
		e.h.touched.Store(false)
	}
}

// retryStalled serves consumers whose receivers have refused deliveries, until done is closed. It
// resumes those that are woken, and returns the deliveries of the others to the queue.
func (s *clientLink) retryStalled(done <-chan struct{}) {
	var timer <-chan time.Time
	for {
		select {
		case <-done:
			return
		case <-s.retry:
		case <-timer:
			timer = nil
			s.mu.Lock()
			list := s.stalled
			s.stalled = nil
			s.mu.Unlock()
			for _, c := range list {
				c.giveBack()
			}
		}
		s.mu.Lock()
		list := s.woken
		s.woken = nil
		s.mu.Unlock()
		for _, c := range list {
			c.resume()
		}
		s.mu.Lock()
		if timer == nil && len(s.stalled) > 0 {
			timer = time.After(stallTime)
		}
		s.mu.Unlock()
	}
}
