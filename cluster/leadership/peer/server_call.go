package peer

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// maxCalls bounds the calls in flight on a link. Further calls fail with queue.ErrUnavailable.
const maxCalls = 1 << 15

// target returns the queue that an operation applies to, or nil if this node cannot serve it.
// numbered is set for numbered publications, which protocol 1 uses only for quorum queues.
func (s *serverLink) target(id uint64, numbered bool) queue.Handle {
	if s.protocol > 1 || numbered {
		return s.svc.opts.Queue(id)
	}
	return s.svc.opts.Handle(id)
}

// tooLate reports whether a call would promise a client a queue that is about to stop. The clients
// that this node has just sent away make such calls. Many of them would ignore the cancellation
// that follows, and never get a message again.
func (s *serverLink) tooLate(m *peerv1.Call) bool {
	if s.svc.opts.Closing == nil {
		return false
	}
	closing, forGood := s.svc.opts.Closing(m.Queue)
	subscribes := m.Method == peerv1.Method_METHOD_CONSUME && !m.Consume.GetReturning()
	declares := m.Method == peerv1.Method_METHOD_STATUS
	return (closing && subscribes) || (forGood && declares)
}

// begin runs a call in its own goroutine.
func (s *serverLink) begin(m *peerv1.Call) {
	if s.tooLate(m) {
		return // the end of the link answers it; the caller would repeat a refused call at once
	}
	cancel := m.Method == peerv1.Method_METHOD_CANCEL
	// Never refuse a cancel: the consumer would receive messages forever.
	if s.calls.Add(1) > maxCalls && !cancel {
		s.calls.Add(-1)
		s.reply(m, &peerv1.Reply{Failure: peerv1.Failure_FAILURE_UNAVAILABLE})
		return
	}
	var h queue.Handle
	if sub := s.sub(m.Consumer); sub != nil && cancel {
		h = sub.h // even if the queue has moved since
	} else if !cancel {
		h = s.target(m.Queue, m.Reign != 0)
	}
	until := time.Now().Add(s.svc.opts.AwaitTimeout) // the caller's timeout is a little longer
	wait, leave := func() {}, func() {}
	if m.Method == peerv1.Method_METHOD_CONSUME {
		wait, leave = s.enterConsume(m)
	}
	s.svc.work.Go(func() {
		tasks.GrowStack()
		defer s.calls.Add(-1)
		defer leave()
		wait()
		if h == nil && !cancel {
			h = s.await(m)
		}
		s.call(h, m, until)
	})
}

// await waits for a queue that the caller believes this node leads. The metadata here may lag.
func (s *serverLink) await(m *peerv1.Call) queue.Handle {
	if s.svc.opts.Await == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.svc.opts.AwaitTimeout)
	defer cancel()
	h, err := s.svc.opts.Await(ctx, m.Queue)
	if err != nil || h == nil || s.protocol > 1 {
		return h
	}
	return s.svc.opts.Handle(m.Queue)
}

// reply answers a call, after earlier deliveries from the same queue. It drops the answer if the
// link is closing, because the queue may have stopped.
func (s *serverLink) reply(m *peerv1.Call, r *peerv1.Reply) {
	if s.ctx.Err() != nil {
		return
	}
	r.Id = m.Id
	if s.calls.Load() <= inlineOperations { // otherwise the writer batches the replies
		s.out.writes.hold()
		defer s.out.writes.release(s.out.writeLast)
	}
	s.out.push(outgoing{event: &peerv1.Event{Reply: r}, key: m.Queue})
}

// call executes m, which may block, and replies. h is nil if this node does not lead the queue.
func (s *serverLink) call(h queue.Handle, m *peerv1.Call, until time.Time) {
	r := &peerv1.Reply{}
	var err error
	var n int
	switch {
	case m.Method == peerv1.Method_METHOD_CANCEL:
		if sub := s.sub(m.Consumer); sub != nil {
			sub.cancel(m.Lost)
		}
		s.reply(m, r)
		return
	case h == nil || !matchesEpoch(h, m.Reign):
		s.reply(m, &peerv1.Reply{Failure: peerv1.Failure_FAILURE_UNAVAILABLE})
		return
	}
	switch m.Method {
	case peerv1.Method_METHOD_CONSUME:
		r.Void, err = s.consume(h, m.Consume)
	case peerv1.Method_METHOD_GET:
		r.Piece, n, err = s.get(h, m, until)
	case peerv1.Method_METHOD_PURGE:
		n, err = h.Purge()
	case peerv1.Method_METHOD_STATUS:
		if fn := s.svc.opts.Settled; fn != nil {
			fn(s.ctx, m.Queue)
		}
		var st queue.Status
		if st, err = h.Status(); err == nil {
			r.Status = &peerv1.Status{Ready: int64(st.Ready), Unacked: int64(st.Unacked), Consumers: int64(st.Consumers),
				Resident: st.Resident, Letters: int64(st.DeadLetters), Delayed: int64(st.Delayed)}
		}
	case peerv1.Method_METHOD_PREPARE_DELETE:
		n, err = s.prepare(h, m)
	case peerv1.Method_METHOD_CLAIM:
		err = s.claim(h, m, r)
	default:
		if f, ok := formOfMethod(m.Method); ok {
			r.Piece, err = s.query(h, f, m)
		} else { // a method of another protocol version
			err = s.legacyCall(h, m)
		}
	}
	r.Count, r.Failure, r.Refusal = int64(n), failureOf(err), refusalOf(err)
	r.HolderInDoubt = errors.Is(err, queue.ErrHolderInDoubt)
	s.reply(m, r)
}

// get fetches a message. The link tracks it until it is settled.
func (s *serverLink) get(h queue.Handle, m *peerv1.Call, until time.Time) (*peerv1.Deliver, int, error) {
	key := answerKey{s.node, m.Ticket}
	if a := s.svc.answers.find(key, h); a != nil {
		return encodePiece(0, &a.piece), a.remaining, nil
	}
	get := h.Get
	if e, ok := h.(*queue.Queue); ok {
		get = func(noAck bool) (queue.Piece, int, bool, error) { return e.GetUntil(noAck, until) }
	}
	p, remaining, ok, err := get(m.NoAck)
	if err != nil || !ok {
		return nil, remaining, err
	}
	if !m.NoAck {
		r := queue.Range{First: p.First, Last: p.First}
		s.mu.Lock()
		if s.ended {
			s.mu.Unlock()
			h.Settle(&queue.Settlement{Handle: h, Outcome: queue.Return, Ranges: []queue.Range{r}})
			return nil, 0, errEnded
		}
		s.fetchedOf(m.Queue, h).Add(r)
		s.mu.Unlock()
	} else if m.Ticket != 0 {
		s.svc.keepAnswer(key, &answer{piece: p, remaining: remaining, from: h})
	}
	return encodePiece(0, &p), remaining, nil
}

// fetchedOf returns the unsettled gets and claims that this link holds from engine h. mu is held.
func (s *serverLink) fetchedOf(id uint64, h queue.Handle) *offsets.Set {
	list := s.gets[id]
	i := slices.IndexFunc(list, func(f *fetched) bool { return f.h == h })
	if i < 0 {
		if e, ok := h.(claimer); ok && e.Epoch() > 0 { // forget earlier epochs
			list = slices.DeleteFunc(list, func(f *fetched) bool { was, ok := f.h.(claimer); return ok && was.Epoch() < e.Epoch() })
		}
		i = len(list)
		list = append(list, &fetched{h: h})
		s.gets[id] = list
	}
	return &list[i].set
}

// prepare pauses the queue for deletion, until a RESUME or FORGET signal or the end of the link.
func (s *serverLink) prepare(h queue.Handle, m *peerv1.Call) (int, error) {
	n, err := h.PrepareDelete(m.IfUnused, m.IfEmpty)
	if err != nil {
		return 0, err
	}
	s.mu.Lock()
	ended := s.ended
	if !ended {
		s.prepared[m.Queue] = h
	}
	s.mu.Unlock()
	if ended {
		h.Resume()
		return 0, errEnded
	}
	return n, nil
}

// claimer is a queue's engine, as opposed to its handle.
type claimer interface {
	Claim(held []queue.Range) (void, taken []queue.Range, err error)
	Epoch() uint64
	EngineID() uint64
}

// matchesEpoch reports whether a request for epoch may be applied to h. Epoch 0 matches any engine.
func matchesEpoch(h queue.Handle, epoch uint64) bool {
	e, ok := h.(claimer)
	return epoch == 0 || ok && e.Epoch() == epoch
}

// claim assigns to this link the deliveries that the caller's clients hold from an earlier link or
// leader. The reply carries the epoch and the engine ID.
func (s *serverLink) claim(h queue.Handle, m *peerv1.Call, r *peerv1.Reply) error {
	q, ok := h.(claimer)
	if !ok {
		return queue.ErrUnavailable
	}
	r.Reign, r.Lineage = q.Epoch(), q.EngineID()
	if m.Reign != 0 { // otherwise it is the greeting, which precedes the consumers
		s.endAbsence(h, rangesOf(m.Unsettled))
	}
	if len(m.Unsettled) == 0 {
		return nil
	}
	ranges := s.unclaimed(h, m.Queue, rangesOf(m.Unsettled))
	lost, others, err := q.Claim(ranges)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended { // requeue them, so that the next link can claim them
		h.Settle(&queue.Settlement{Handle: h, Outcome: queue.Cut, Ranges: without(ranges, lost)})
		return errEnded
	}
	set := s.fetchedOf(m.Queue, h)
	for _, r := range ranges {
		set.Add(r)
	}
	set.Remove(lost)
	r.Void, r.Taken = appendRanges(nil, lost), appendRanges(nil, others)
	return nil
}

// unclaimed returns the parts of ranges that this link does not hold yet. It holds the rest if an
// earlier claim succeeded after the caller had timed out, or if they were kept during an absence.
func (s *serverLink) unclaimed(h queue.Handle, id uint64, ranges []queue.Range) []queue.Range {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return ranges
	}
	return without(ranges, s.fetchedOf(id, h).All())
}

// askDurable handles an empty settlement, which asks the queue to confirm the earlier ones.
func (s *serverLink) askDurable(m *peerv1.Settle, v *queue.Settlement) {
	if h := s.svc.opts.Queue(m.Queue); h != nil && matchesEpoch(h, m.Reign) {
		v.Handle = h
		h.Settle(v)
		return
	}
	if v.Failed != nil {
		v.Failed(queue.ErrUnavailable)
	}
	v.Done()
}
