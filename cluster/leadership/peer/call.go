package peer

import (
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// call is a request whose caller waits for the leader's reply.
type call struct {
	s     *clientLink
	h     *remoteQueue
	reply chan *peerv1.Reply // capacity 1; receives nil if the link ends
	// The reader calls onReply before it wakes the caller, and onLateReply if the caller has
	// stopped waiting. Both may be nil.
	onReply, onLateReply func(*peerv1.Reply)
	abandoned            bool // the caller has stopped waiting; guarded by clientLink.mu
}

// answer completes the call. r is nil if the link has ended. It is called once.
func (c *call) answer(r *peerv1.Reply) {
	if c.onReply != nil && r != nil {
		c.onReply(r)
	}
	c.s.mu.Lock()
	abandoned := c.abandoned
	if !abandoned {
		c.reply <- r
	}
	c.s.mu.Unlock()
	if abandoned && c.onLateReply != nil && r != nil {
		c.onLateReply(r)
	}
}

// start queues a call. It returns false if the link has ended. mu is held.
func (s *clientLink) start(c *call, m *peerv1.Call) bool {
	s.id++
	m.Id, m.Queue, m.Reign = s.id, c.h.id, c.h.epoch.Load()
	if !s.pushLocked(queuedOperation{h: c.h, key: c.h.id, op: &peerv1.Operation{Call: m}}) {
		return false
	}
	s.calls[m.Id] = c
	return true
}

// writeCall is writeNow for a caller. It leaves many calls at once to the writer, which batches them.
func (s *clientLink) writeCall() bool {
	s.mu.Lock()
	few := len(s.calls) <= inlineOperations
	s.mu.Unlock()
	return few && s.writeNow()
}

// wait waits for the answer to a call that was started.
func (s *clientLink) wait(c *call) (*peerv1.Reply, error) {
	timer := time.NewTimer(s.connector.links.opts.CallTimeout)
	defer timer.Stop()
	select {
	case r := <-c.reply:
		return outcome(r)
	case <-timer.C:
	case <-s.connector.links.waiting.Done():
	}
	if r, ok := s.abandon(c); ok {
		return outcome(r)
	}
	return nil, queue.ErrUnavailable
}

// abandon stops waiting for c. It returns the reply if one has just arrived.
func (s *clientLink) abandon(c *call) (r *peerv1.Reply, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case r = <-c.reply:
		return r, true
	default:
	}
	c.abandoned = true
	return nil, false
}

func outcome(r *peerv1.Reply) (*peerv1.Reply, error) {
	if r == nil {
		return nil, queue.ErrUnavailable
	}
	if len(r.Refusal) > 0 {
		return r, stream.Refusal(r.Refusal)
	}
	if r.HolderInDoubt {
		return r, queue.ErrHolderInDoubt
	}
	return r, errorOf(r.Failure)
}

// ask makes a call and waits for the answer.
func (h *remoteQueue) ask(m *peerv1.Call, onLateReply func(*clientLink, *peerv1.Reply)) (*clientLink, *peerv1.Reply, error) {
	if h.gone.Load() {
		return nil, nil, queue.ErrGone
	}
	s := h.on
	if s == nil {
		return nil, nil, queue.ErrUnavailable
	}
	c := &call{s: s, h: h, reply: make(chan *peerv1.Reply, 1)}
	if onLateReply != nil {
		c.onLateReply = func(r *peerv1.Reply) { onLateReply(s, r) }
	}
	s.writes.hold()
	s.mu.Lock()
	ok := s.start(c, m)
	s.mu.Unlock()
	s.writes.release(s.writeCall)
	if !ok {
		return nil, nil, queue.ErrUnavailable
	}
	r, err := s.wait(c)
	return s, r, err
}
