package peer

import (
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// A node abandons a consumer whose call has timed out, and attaches it again under a new id. The new
// one waits until the old one has returned its deliveries, or it would get later messages first.

// enterConsume registers a consume call in the order of the link. The call begins with wait and ends
// with leave.
func (s *serverLink) enterConsume(m *peerv1.Call) (wait, leave func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	done, before := make(chan struct{}), s.abandoning[m.Queue]
	s.consuming[m.Consume.GetId()] = done
	return func() { s.awaitStep(before) }, func() { s.endStep(s.consuming, m.Consume.GetId(), done) }
}

// abandon ends a consumer, even if its call is still running.
func (s *serverLink) abandon(m *peerv1.Signal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sub, call, before := s.subs[m.Consumer], s.consuming[m.Consumer], s.abandoning[m.Queue]
	if delete(s.subs, m.Consumer); sub == nil && call == nil {
		return
	}
	done := make(chan struct{})
	s.abandoning[m.Queue] = done
	s.svc.work.Go(func() {
		defer s.endStep(s.abandoning, m.Queue, done)
		if sub != nil {
			sub.end()
		}
		s.awaitStep(call)
		if late := s.sub(m.Consumer); late != nil {
			s.remove(late)
			late.end()
		}
		s.awaitStep(before)
	})
}

// awaitStep waits for step, which may be nil, or for the end of the link.
func (s *serverLink) awaitStep(step chan struct{}) {
	if step != nil {
		tasks.Await(step, s.ctx.Done())
	}
}

func (s *serverLink) endStep(steps map[uint64]chan struct{}, key uint64, step chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if close(step); steps[key] == step {
		delete(steps, key)
	}
}
