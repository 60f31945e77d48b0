package peer

import (
	"github.com/brokerd/brokerd/amqp/queue"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// This file has both sides of queries and of credit. They take no version of the protocol, because
// the metadata refuses the features that use them until all nodes know those.

// Query implements queue.Querier.
func (h *remoteQueue) Query(c *queue.Consumer, r queue.Query) (a queue.Answer, err error) {
	f := formOf(r.Kind)
	m := &peerv1.Call{Method: f.method}
	if m.Request, err = f.encode(r, r.Request); err != nil {
		return a, err
	}
	var k *remoteConsumer
	if s := h.on; s != nil && c != nil {
		s.mu.Lock()
		k = s.consumerOf(h, c)
		s.mu.Unlock()
	}
	if k != nil {
		k.resume() // a Wake may still be on its way
		m.Consumer = k.id
	}
	_, reply, err := h.ask(m, nil)
	if err != nil {
		return a, err
	}
	err = decodeBody(reply.GetPiece().GetTail(), &a, &a.Response, f.response)
	if k != nil {
		k.mu.Lock()
		a.More = a.More || k.blocked
		k.mu.Unlock()
	}
	return a, err
}

// query answers a Query. The answer travels as a body, so that a large one is sent in chunks.
func (s *serverLink) query(h queue.Handle, f form, m *peerv1.Call) (*peerv1.Deliver, error) {
	r := queue.Query{Kind: f.kind}
	if err := decodeBody(m.Request, &r, &r.Request, f.request); err != nil {
		return nil, err
	}
	var c *queue.Consumer
	sub := s.sub(m.Consumer)
	if sub != nil {
		c = &sub.c
	} else if r.Kind == queue.QueryPending {
		return nil, queue.ErrUnavailable
	}
	a, err := s.ask(h, c, r)
	if err != nil {
		return nil, err
	}
	if sub != nil {
		sub.mu.Lock()
		a.More = a.More || sub.reserved > 0
		sub.mu.Unlock()
	}
	answer, err := f.encode(a, a.Response)
	return &peerv1.Deliver{Tail: answer}, err
}

// ask passes a query to the queue, unless it has to wait for the end of an absence.
func (s *serverLink) ask(h queue.Handle, c *queue.Consumer, r queue.Query) (queue.Answer, error) {
	if again, ok := r.Request.(*enginev1.RecountRequest); ok && s.postpone(h, again.GetRequeues()) {
		return queue.Answer{Response: &enginev1.RecountResponse{}}, nil
	}
	return queue.Ask(h, c, r)
}

// tellLimit passes the credit of a metered consumer to the leader. It counts from the first
// delivery, so that deliveries in flight use it up too. mu is held.
func (c *remoteConsumer) tellLimit() {
	if c.c.Metered {
		c.s.push(queuedOperation{h: c.h, key: c.h.id, op: &peerv1.Operation{Signal: &peerv1.Signal{
			Kind: peerv1.SignalKind_SIGNAL_KIND_LIMIT, Queue: c.h.id, Consumer: c.id, Limit: c.passed + int64(c.c.Credit())}}})
	}
}
