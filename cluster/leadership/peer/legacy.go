package peer

import (
	"context"

	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Nodes of protocol 1 are there while a cluster is upgraded. They do not keep account of what their clients have of a classic queue, nor number what those
// publish. So they use the queues of this node by way of its own sessions, as its clients do: a queue can move, and they notice nothing of it. When this
// node uses a queue of theirs, what is on its way over a link that is lost is lost, too: messages are refused, and deliveries come again.

// isProtocol1 says that the leader of a classic queue is such a node.
func (h *remoteQueue) isProtocol1() bool { return !h.replicated && h.on != nil && h.on.protocol < 2 }

// withoutNumbers takes out of p what such a node would take for something else.
func (h *remoteQueue) withoutNumbers(p *queue.Publication) {
	if p.Origin != nil && p.Origin.Publisher && h.isProtocol1() {
		p.Origin = nil
	}
}

// voidOf returns what of the deliveries that c has from before cannot be settled any more, by the leader's answer.
func (h *remoteQueue) voidOf(c *queue.Consumer, r *peerv1.Reply) []queue.Range {
	if h.isProtocol1() {
		return c.Held
	}
	return rangesOf(r.Void)
}

// Legacy reports whether there is a link to such a node.
func (l *Links) Legacy() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.connectors {
		if s := k.current.Load(); s != nil && s.protocol < 2 {
			return true
		}
	}
	return false
}

// IsLegacy implements session.Bequeather.
func (h Queue) IsLegacy() bool { return h.isProtocol1() }

// Withdraw implements session.Bequeather.
func (h Queue) Withdraw(c *queue.Consumer) {
	s := h.on
	s.mu.Lock()
	k := s.consumerOf(h.remoteQueue, c)
	s.mu.Unlock()
	if k == nil {
		return
	}
	h.Cancel(c) // which waits until it is so
	k.signal(peerv1.SignalKind_SIGNAL_KIND_ABANDON)
}

// Release has a node of protocol 1 begin with a queue that has moved there, instead of waiting for consumers from this one. It does not wait.
func (l *Links) Release(node string, id uint64) {
	s := l.current(node)
	if s == nil || s.protocol > 1 {
		return
	}
	h := &remoteQueue{links: l, node: node, id: id, on: s}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.start(&call{s: s, h: h, give: make(chan *peerv1.Reply, 1), early: func(r *peerv1.Reply) {
		if r.Estate != 0 { // what was delivered here, which nobody settles there
			s.push(queuedOperation{h: h, key: id, op: &peerv1.Operation{Signal: &peerv1.Signal{
				Kind: peerv1.SignalKind_SIGNAL_KIND_RENOUNCE, Queue: id, Estate: r.Estate}}})
		}
	}}, &peerv1.Call{Method: peerv1.Method_METHOD_ADOPT})
}

// barrier is a queue that can be waited for, see session.Queue.Barrier.
type barrier interface{ Barrier(context.Context) error }

// legacyCall answers what only nodes of protocol 1 ask.
func (s *serverLink) legacyCall(h queue.Handle, m *peerv1.Call) error {
	if b, ok := h.(barrier); ok && m.Method == peerv1.Method_METHOD_BARRIER {
		return b.Barrier(s.ctx)
	}
	if m.Method == peerv1.Method_METHOD_ADOPT && s.svc.opts.Await != nil {
		// A former leader passes on what has waited when it is refused: its consumers come by themselves. That must not find this node without the queue.
		ctx, cancel := context.WithTimeout(s.ctx, s.svc.opts.AwaitTimeout)
		defer cancel()
		_, _ = s.svc.opts.Await(ctx, m.Queue)
	}
	return queue.ErrUnavailable
}
