package peer

import (
	"context"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// maxCalls bounds the calls of a link that are under way. More are answered with queue.ErrUnavailable.
const maxCalls = 1 << 15

// target returns what the other node uses as a queue, nil if this node does not lead it. numbered says that publications are numbered, which
// nodes of protocol 1 do for replicated queues only.
func (s *serverLink) target(id uint64, numbered bool) queue.Handle {
	if s.protocol > 1 || numbered {
		return s.svc.opts.Queue(id)
	}
	return s.svc.opts.Session(id)
}

// begin carries out a call without waiting for it.
func (s *serverLink) begin(m *peerv1.Call) {
	cancel := m.Method == peerv1.Method_METHOD_CANCEL
	if s.calls.Add(1) > maxCalls && !cancel { // a consumer that stays would take messages for ever
		s.calls.Add(-1)
		s.reply(m, &peerv1.Reply{Failure: peerv1.Failure_FAILURE_UNAVAILABLE})
		return
	}
	var h queue.Handle
	if sub := s.sub(m.Consumer); sub != nil && cancel {
		h = sub.h // wherever the queue is by now
	} else if !cancel {
		h = s.target(m.Queue, m.Reign != 0)
	}
	until := time.Now().Add(s.svc.opts.AwaitTimeout) // the other node waits a little longer for the answer
	s.svc.work.Go(func() {
		defer s.calls.Add(-1)
		if h == nil && !cancel {
			h = s.await(m)
		}
		s.call(h, m, until)
	})
}

// await waits for a queue that another node takes for one of this node, which may not know that yet.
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
	return s.svc.opts.Session(m.Queue)
}

// reply answers a call, behind what was delivered for the same queue. At the end of the link it does not: queues may have stopped.
func (s *serverLink) reply(m *peerv1.Call, r *peerv1.Reply) {
	if s.ctx.Err() != nil {
		return
	}
	r.Id = m.Id
	s.out.push(outgoing{event: &peerv1.Event{Reply: r}, key: m.Queue})
}

// call does m, which may wait, and answers it. h is nil if this node does not lead the queue.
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
	case h == nil || !meant(h, m.Reign):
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
	default: // of another version
		err = s.legacyCall(h, m)
	}
	r.Count, r.Failure = int64(n), failureOf(err)
	s.reply(m, r)
}

// get takes a message, which is the link's until it is settled.
func (s *serverLink) get(h queue.Handle, m *peerv1.Call, until time.Time) (*peerv1.Deliver, int, error) {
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
	}
	return message(0, &p), remaining, nil
}

// fetchedOf returns the messages of Get of an engine that are not settled. mu is held.
func (s *serverLink) fetchedOf(id uint64, h queue.Handle) *offsets.Set {
	list := s.gets[id]
	i := slices.IndexFunc(list, func(f *fetched) bool { return f.h == h })
	if i < 0 {
		if e, ok := h.(claimer); ok && e.Epoch() > 0 { // the reigns before are over
			list = slices.DeleteFunc(list, func(f *fetched) bool { was, ok := f.h.(claimer); return ok && was.Epoch() < e.Epoch() })
		}
		i = len(list)
		list = append(list, &fetched{h: h})
		s.gets[id] = list
	}
	return &list[i].set
}

// prepare holds the queue still until resume or forget, or the end of the link.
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

// claimer is the engine of a queue, which gives back deliveries of before.
type claimer interface {
	Claim(held []queue.Range) (void, taken []queue.Range, err error)
	Epoch() uint64
	EngineID() uint64
}

// meant reports whether something is for the engine h, and not for one of another reign.
func meant(h queue.Handle, epoch uint64) bool {
	e, ok := h.(claimer)
	return epoch == 0 || ok && e.Epoch() == epoch
}

// claim gives the link what clients of the other node have of h.
func (s *serverLink) claim(h queue.Handle, m *peerv1.Call, r *peerv1.Reply) error {
	q, ok := h.(claimer)
	if !ok {
		return queue.ErrUnavailable
	}
	if r.Reign, r.Lineage = q.Epoch(), q.EngineID(); len(m.Unsettled) == 0 {
		return nil
	}
	ranges := s.unclaimed(h, m.Queue, rangesOf(m.Unsettled))
	lost, others, err := q.Claim(ranges)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended { // the next link claims them again, and must find them ready
		var claimed offsets.Set
		for _, r := range ranges {
			claimed.Add(r)
		}
		claimed.Remove(lost)
		h.Settle(&queue.Settlement{Handle: h, Outcome: queue.Cut, Ranges: claimed.All()})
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

// unclaimed returns what of ranges this link does not have: it claimed the rest before, and the other node did not wait for the answer.
func (s *serverLink) unclaimed(h queue.Handle, id uint64, ranges []queue.Range) []queue.Range {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return ranges
	}
	set := s.fetchedOf(id, h)
	var rest offsets.Set
	for _, r := range ranges {
		rest.Add(r)
	}
	for _, r := range set.Remove(ranges) {
		set.Add(r)
		rest.Remove([]queue.Range{r})
	}
	return rest.All()
}

// askDurable answers a settlement of nothing, which asks when what was settled before is durable, or taken.
func (s *serverLink) askDurable(m *peerv1.Settle, v *queue.Settlement) {
	if h := s.svc.opts.Queue(m.Queue); h != nil && meant(h, m.Reign) {
		v.Handle = h
		h.Settle(v)
		return
	}
	if v.Failed != nil {
		v.Failed(queue.ErrUnavailable)
	}
	v.Done()
}
