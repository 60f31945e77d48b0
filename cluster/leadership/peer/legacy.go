package peer

import (
	"context"

	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// This file supports nodes that speak protocol 1, during a rolling upgrade. For classic queues such
// a node neither tracks its clients' deliveries nor numbers their publications. It is therefore
// served through this node's handles, like a local client, and does not notice when a queue moves.
// When this node uses a queue led by such a node, a lost link nacks the publications in flight and
// redelivers the unsettled messages.

// isProtocol1 reports whether h is a classic queue whose leader speaks protocol 1.
func (h *remoteQueue) isProtocol1() bool { return !h.replicated && h.on != nil && h.on.protocol < 2 }

// withoutNumbers removes p's sequence numbers if the leader would misinterpret them.
func (h *remoteQueue) withoutNumbers(p *queue.Publication) {
	if p.Origin != nil && p.Origin.Publisher && h.isProtocol1() {
		p.Origin = nil
	}
}

// voidOf returns the part of c.Held that can no longer be settled, given the leader's reply.
func (h *remoteQueue) voidOf(c *queue.Consumer, r *peerv1.Reply) []queue.Range {
	if h.isProtocol1() {
		return c.Held
	}
	return rangesOf(r.Void)
}

// Legacy reports whether any link uses protocol 1.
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

// IsLegacy reports whether the leader speaks protocol 1.
func (h Queue) IsLegacy() bool { return h.isProtocol1() }

// Withdraw cancels c and requeues its unsettled deliveries.
func (h Queue) Withdraw(c *queue.Consumer) {
	s := h.on
	s.mu.Lock()
	k := s.consumerOf(h.remoteQueue, c)
	s.mu.Unlock()
	if k == nil {
		return
	}
	h.Cancel(c) // waits for the reply
	k.signal(peerv1.SignalKind_SIGNAL_KIND_ABANDON)
}

// Release tells a protocol 1 node to start a queue that has moved there, without waiting for this
// node to pass on consumers. It does nothing for other nodes, and does not block.
func (l *Links) Release(node string, id uint64) {
	s := l.current(node)
	if s == nil || s.protocol > 1 {
		return
	}
	h := &remoteQueue{links: l, node: node, id: id, on: s}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.start(&call{s: s, h: h, reply: make(chan *peerv1.Reply, 1), onReply: func(r *peerv1.Reply) {
		if r.Estate != 0 { // the deliveries made here will not be settled there
			s.push(queuedOperation{h: h, key: id, op: &peerv1.Operation{Signal: &peerv1.Signal{
				Kind: peerv1.SignalKind_SIGNAL_KIND_RENOUNCE, Queue: id, Estate: r.Estate}}})
		}
	}}, &peerv1.Call{Method: peerv1.Method_METHOD_ADOPT})
}

// barrier is implemented by handle.Queue.
type barrier interface{ Barrier(context.Context) error }

// legacyCall answers the methods that only protocol 1 uses.
func (s *serverLink) legacyCall(h queue.Handle, m *peerv1.Call) error {
	if b, ok := h.(barrier); ok && m.Method == peerv1.Method_METHOD_BARRIER {
		return b.Barrier(s.ctx)
	}
	if m.Method == peerv1.Method_METHOD_ADOPT && s.svc.opts.Await != nil {
		// Refuse, because the consumers re-attach themselves. The former leader then forwards its
		// waiting requests, so first wait until the queue is here.
		ctx, cancel := context.WithTimeout(s.ctx, s.svc.opts.AwaitTimeout)
		defer cancel()
		_, _ = s.svc.opts.Await(ctx, m.Queue)
	}
	return queue.ErrUnavailable
}
