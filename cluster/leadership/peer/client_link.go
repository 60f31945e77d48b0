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

// clientLink is one life of a link. What refers to a link that has ended is void.
type clientLink struct {
	connector *connector
	stream    *stream
	protocol  uint32
	heard     atomic.Bool // something came since the last look
	spoke     atomic.Bool // something was sent since the last look
	writes    writeSignal // of the writer
	writer    *operationWriter
	retry     chan struct{} // holds one when a consumer was woken or stalls
	over      chan struct{} // closed when end has returned: no receiver is called any more

	mu        sync.Mutex // guards what follows; nothing but the budgets of publishers is called with it held
	ended     bool
	pending   []queuedOperation
	noticed   int // bytes of notices in pending
	backlog   backlog
	coalescer sendCoalescer
	id        uint64 // last one given to a call, consumer or settlement
	sent      map[uint64]*sentPublications
	calls     map[uint64]*call
	settles   map[uint64]pendingSettlement
	consumers map[*queue.Consumer]*remoteConsumer
	byID      map[uint64]*remoteConsumer
	woken     []*remoteConsumer
	stalled   []*remoteConsumer
	crediting []*remoteConsumer // have something to tell with the next message

	// The reader's:
	asm      assembler
	pieces   []queue.Piece
	answered []answered
	durable  []pendingSettlement
}

// queuedOperation is something to be sent; exactly one of pub, settle and op is set.
type queuedOperation struct {
	h        *remoteQueue // nil for notices and what belongs to a consumer alone
	pub      *queue.Publication
	settle   *queue.Settlement
	consumer uint64 // of settle
	id       uint64 // of settle, if it is to be answered
	op       *peerv1.Operation
	key      uint64 // of op
}

// maxNotices bounds the notices that wait to be sent, in bytes. A single one may have more.
const maxNotices = 16 << 20

func newClientLink(k *connector, stream *stream, version uint32) *clientLink {
	s := &clientLink{
		connector: k, stream: stream, protocol: version,
		writes: newWriteSignal(), retry: make(chan struct{}, 1), over: make(chan struct{}),
		sent: make(map[uint64]*sentPublications), calls: make(map[uint64]*call), settles: make(map[uint64]pendingSettlement),
		consumers: make(map[*queue.Consumer]*remoteConsumer), byID: make(map[uint64]*remoteConsumer),
	}
	s.writer = newOperationWriter(s)
	return s
}

// serve runs the link until the stream breaks, or nothing is heard for too long, or ctx ends. When it returns everything is
// answered.
func (s *clientLink) serve(ctx context.Context) error {
	var wg sync.WaitGroup
	failed := make(chan error, 2)
	done := make(chan struct{})
	wg.Go(func() { failed <- s.read() })
	wg.Go(func() { failed <- s.write(done) })
	wg.Go(func() { s.retryStalled(done) })
	err := watch(ctx, s.connector.links.opts.LinkTimeout, failed, &s.heard, &s.spoke, s.requestWrite)
	_ = s.stream.conn.Close() // which ends reading and writing
	close(done)
	s.end()
	close(s.over)
	s.connector.current.CompareAndSwap(s, nil) // not before, so that Cancel knows what to wait for
	wg.Wait()
	return err
}

// watch returns when a goroutine has failed or nothing was heard for timeout, or up to one look later. Silence is counted in looks, not
// read from a clock, so that a node that was stopped for a while does not take its own silence for that of others. They hear from this
// node every two looks at least.
func watch(ctx context.Context, timeout time.Duration, failed <-chan error, heard, spoke *atomic.Bool, poke func()) error {
	const looks = 10 // in timeout
	ticker := clock.NewTicker(timeout / looks)
	defer ticker.Stop()
	for silent := -1; ; { // the first look may come at once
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
		if silent == looks {
			return fmt.Errorf("%w for %v", errSilent, timeout)
		}
		if !spoke.Swap(false) {
			poke() // an empty message says that this node is alive
		}
	}
}

func (s *clientLink) requestWrite() { s.writes.request() }

// signal leaves one in c, which holds one.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// push puts e in line. It returns false when the link has ended.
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
	if s.noticed > 0 && s.noticed+size > maxNotices {
		return false
	}
	if !s.pushLocked(queuedOperation{op: &peerv1.Operation{Notice: n}, key: noticeKey}) {
		return false
	}
	s.noticed += size
	return true
}

// consumerOf returns the link's consumer for c, nil if it has none. mu is held.
func (s *clientLink) consumerOf(h *remoteQueue, c *queue.Consumer) *remoteConsumer {
	if k := s.consumers[c]; k != nil && k.h == h {
		return k
	}
	return nil
}

// end answers everything that waits for the other node. It is called once, when nothing comes from there any more.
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
		c.lost()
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

// retryStalled looks after consumers whose receivers refuse deliveries until done is closed: it goes on when they are woken, and returns
// what they keep if they are not.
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
