package peer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// serverLink is the server side of one connection.
type serverLink struct {
	svc        *Service
	node       string
	absentNode *absentNode // shared by all links of node
	protocol   uint32
	framer     *framer
	out        *eventOutbox
	ctx        context.Context // ends with the link
	stop       context.CancelFunc
	over       chan struct{} // closed after the link is cleaned up
	heard      atomic.Bool
	calls      atomic.Int32 // calls in flight
	inFlight   atomic.Int64 // bytes delivered and not credited
	// streamed is inFlight for streams. A slow reader keeps its window full, which must not shrink
	// the windows of the consumers of queues.
	streamed atomic.Int64

	// reading is held while a request is handled.
	reading sync.Mutex
	asm     assembler      // guarded by reading
	bodies  receivedBodies // guarded by reading

	mu       sync.Mutex // guards the fields below; no queue is called with it held
	ended    bool       // no new operation may start
	subs     map[uint64]*subscription
	gets     map[uint64][]*fetched // by queue
	prepared map[uint64]queue.Handle
	// These are closed when a consume call has ended, by consumer, and when all abandoned consumers
	// have, by queue.
	consuming, abandoning map[uint64]chan struct{}
}

// fetched holds the unsettled gets and claims from one engine. A queue that has moved away and back
// can have several.
type fetched struct {
	h   queue.Handle
	set offsets.Set
}

func newServerLink(v *Service, node string, version uint32, framer *framer) *serverLink {
	s := &serverLink{svc: v, node: node, absentNode: v.absentNode(node), protocol: version, framer: framer, over: make(chan struct{}),
		subs: make(map[uint64]*subscription), gets: make(map[uint64][]*fetched), prepared: make(map[uint64]queue.Handle),
		consuming: make(map[uint64]chan struct{}), abandoning: make(map[uint64]chan struct{})}
	s.ctx, s.stop = context.WithCancel(v.ctx)
	s.out = newEventOutbox(s)
	s.bodies.open(v.opts.Budget)
	s.out.w.bodies.open(v.opts.Budget)
	return s
}

// serve runs the link until the connection breaks or stop is called. It then calls giveBack.
func (s *serverLink) serve() error {
	defer s.stop()
	defer s.bodies.close()
	defer s.out.w.bodies.close()
	s.out.push(outgoing{event: &peerv1.Event{Welcome: &peerv1.Welcome{Protocol: s.protocol}}})
	failed := make(chan error, 2)
	s.svc.work.Go(func() { failed <- s.read() }) // ends when the connection is closed
	s.svc.work.Go(func() { failed <- s.out.write() })
	err := watch(s.ctx, s.svc.opts.LinkTimeout, failed, &s.heard, &s.out.spoke, s.out.requestWrite)
	s.stop()
	s.out.close()
	s.reading.Lock()
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
	s.reading.Unlock()
	s.giveBack()
	return err
}

// giveBack aborts prepared deletions. It cancels consumers and requeues unsettled deliveries, unless
// their queue waits for the node (absence.go).
func (s *serverLink) giveBack() {
	s.mu.Lock()
	subs, gets, prepared := s.subs, s.gets, s.prepared
	s.subs, s.gets, s.prepared = nil, nil, nil
	s.mu.Unlock()
	for _, h := range prepared {
		h.Resume()
	}
	byQueue := make(map[queue.Handle]leftovers)
	for _, list := range gets {
		for _, f := range list {
			byQueue[f.h] = leftovers{gets: f.set.Take()}
		}
	}
	for _, sub := range subs {
		l := byQueue[sub.h]
		l.subs = append(l.subs, sub)
		byQueue[sub.h] = l
	}
	for h, l := range byQueue {
		s.absentNode.keep(h, l).giveBack(h)
	}
	for _, sub := range subs {
		sub.leaveRemainder()
	}
}

var errEnded = errors.New("link has ended")

func (s *serverLink) read() error {
	defer s.framer.turns.Rest()
	for {
		m := &peerv1.LinkRequest{}
		n, err := s.framer.receive(m)
		if err != nil {
			return fmt.Errorf("receive: %w", err)
		}
		s.framer.turns.Next(time.Since(s.framer.born))
		s.heard.Store(true)
		small := n <= smallFrame
		if small {
			s.out.writes.hold()
		}
		err = s.handle(m, small)
		if small {
			s.out.writes.release(s.out.writeNow)
		}
		if err != nil {
			return err
		}
		s.heard.Store(true)
	}
}

// handle executes the operations of m. If m is small, the reader may run the queues inline.
func (s *serverLink) handle(m *peerv1.LinkRequest, small bool) error {
	s.reading.Lock()
	defer s.reading.Unlock()
	s.mu.Lock()
	ended := s.ended
	s.mu.Unlock()
	if ended {
		return errEnded
	}
	if m.ClearBodies {
		s.bodies.clear(s.protocol)
	}
	for _, o := range m.Operations {
		if err := s.operate(o, small && len(m.Operations) <= inlineOperations); err != nil {
			return fmt.Errorf("bad message from node %s: %w", s.node, err)
		}
	}
	return nil
}

// inlineOperations is the most operations in a frame for which the reader runs the queues inline. A
// typical small frame has one operation and a credit.
const inlineOperations = 4

func (s *serverLink) operate(o *peerv1.Operation, inline bool) error {
	switch {
	case o.Publish != nil:
		m := o.Publish
		if err := s.bodies.unpack(&m.Records, &m.Tail, m.Marks, m.TailMarks); err != nil {
			return err
		}
		tail, err := s.asm.body(m.Tail, m.TailBefore)
		if err == nil && !m.TailBefore {
			tail, err = s.bodies.receiveTail(tail, m.TailAgain)
		}
		if err != nil {
			return err
		}
		b, err := blockOf(m.Records, tail, int(m.Count), s.svc.opts.Clock.Now())
		if err != nil {
			return fmt.Errorf("publication for queue %d: %w", m.Queue, err)
		}
		s.out.read(b.Size())
		in := newInboundPublication(s, m, b)
		in.pub.Inline = inline
		if h := s.target(m.Queue, in.pub.Origin != nil && in.pub.Origin.Publisher); h != nil && matchesEpoch(h, m.Reign) {
			h.Publish(&in.pub)
		} else {
			refuse(&in.pub)
		}
	case o.Settle != nil:
		s.settle(o.Settle, inline)
	case o.Credit != nil:
		if sub := s.sub(o.Credit.Consumer); sub != nil {
			sub.credit(int(o.Credit.Messages), int64(o.Credit.Bytes))
		}
	case o.Call != nil:
		var err error
		if o.Call.Request, err = s.asm.body(o.Call.Request, o.Call.RequestBefore); err != nil {
			return err
		}
		s.begin(o.Call)
	case o.Signal != nil:
		s.signal(o.Signal)
	case o.Chunk != nil:
		return s.asm.add(o.Chunk)
	case o.Notice.GetGetReceipt() != nil:
		s.svc.answers.arrived(s.node, o.Notice.GetReceipt)
	case o.Notice != nil:
		if r := o.Notice.Reply; r != nil {
			var err error
			if r.Tail, err = s.asm.body(r.Tail, r.TailBefore); err != nil {
				return err
			}
		}
		if fn := s.svc.opts.OnNotice; fn != nil {
			fn(s.node, o.Notice)
		}
	}
	return nil
}

func (s *serverLink) sub(id uint64) *subscription {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.subs[id]
}

// settle passes a settlement to the queue, limited to the unsettled deliveries of this link.
func (s *serverLink) settle(m *peerv1.Settle, inline bool) {
	var done func()
	var fail func(error)
	if m.Id != 0 {
		id := m.Id
		failed := false // Failed comes before Done
		fail = func(error) { failed = true }
		done = func() { s.out.settled(id, failed) }
	}
	v := &queue.Settlement{Outcome: queue.Outcome(m.Outcome), Ranges: rangesOf(m.Ranges), Done: done, Failed: fail,
		Inline: inline, Lazy: m.Lazy}
	if v.Outcome > queue.Abandon {
		v.Outcome = queue.Requeue // an outcome of a later release
	}
	if len(v.Ranges) == 0 && done != nil {
		s.askDurable(m, v)
		return
	}
	if sub := s.sub(m.Consumer); sub != nil {
		sub.settle(v)
		return
	}
	var parts []part
	var found []queue.Range
	if m.Consumer == 0 {
		parts, found = s.takeFetched(m.Queue, v.Ranges)
	}
	failUnlessAll(v, found)
	settleParts(v, parts)
}

// part is the share of a settlement that belongs to one engine.
type part struct {
	h      queue.Handle
	ranges []queue.Range
}

// takeFetched removes ranges from the unsettled gets of a queue. It returns those it found, both by
// engine and as one list.
func (s *serverLink) takeFetched(id uint64, ranges []queue.Range) (parts []part, found []queue.Range) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := s.gets[id]
	for _, f := range list {
		some := f.set.Remove(ranges)
		found = append(found, some...)
		if len(some) > 0 {
			parts = append(parts, part{f.h, some})
		}
	}
	if list = slices.DeleteFunc(list, func(f *fetched) bool { return f.set.Len() == 0 }); len(list) > 0 {
		s.gets[id] = list
	} else {
		delete(s.gets, id)
	}
	return parts, found
}

// settleParts sends each engine its part of v, and calls v.Done when all have answered.
func settleParts(v *queue.Settlement, parts []part) {
	if len(parts) == 1 {
		v.Handle, v.Ranges = parts[0].h, parts[0].ranges
		v.Handle.Settle(v)
		return
	}
	all := &queue.Batch{First: 1, Last: 1, Complete: func(b *queue.Batch) {
		if len(b.Refused()) > 0 && v.Failed != nil {
			v.Failed(queue.ErrUnavailable)
		}
		if v.Done != nil {
			v.Done()
		}
	}}
	all.Add()
	for _, p := range parts {
		all.Add()
		p.h.Settle(&queue.Settlement{Handle: p.h, Outcome: v.Outcome, Ranges: p.ranges, Done: all.Done,
			Failed: func(error) { all.Refuse(1) }})
	}
	all.Done()
}

// failUnlessAll fails v if found lacks some of its deliveries, which have been requeued.
func failUnlessAll(v *queue.Settlement, found []queue.Range) {
	if v.Failed != nil && count(found) < count(v.Ranges) {
		v.Failed(queue.ErrUnavailable)
	}
}

func (s *serverLink) signal(m *peerv1.Signal) {
	switch m.Kind {
	case peerv1.SignalKind_SIGNAL_KIND_TOUCH:
		if h := s.target(m.Queue, false); h != nil {
			h.Touch()
		}
	case peerv1.SignalKind_SIGNAL_KIND_RESUME, peerv1.SignalKind_SIGNAL_KIND_FORGET:
		s.mu.Lock()
		h := s.prepared[m.Queue]
		delete(s.prepared, m.Queue)
		s.mu.Unlock()
		if h != nil && m.Kind == peerv1.SignalKind_SIGNAL_KIND_RESUME {
			h.Resume()
		}
	case peerv1.SignalKind_SIGNAL_KIND_ABANDON:
		s.abandon(m)
	default:
		if sub := s.sub(m.Consumer); sub != nil {
			sub.signal(m)
		}
	}
}
