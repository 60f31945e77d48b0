package peer

import (
	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// This file has both sides of a channel's global prefetch limit, see queue.SharedPrefetch. A leader
// of an older release ignores the limit and never recalls.

var _ queue.RemoteReceiver = (*subscription)(nil)

// Recall implements queue.RemoteReceiver. A node that still owes an answer is not asked again, so
// that it delays only one basic.get.
func (b *subscription) Recall(done func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ended || b.suspended || b.recall != nil {
		return false
	}
	b.recall = done
	b.s.out.push(outgoing{event: &peerv1.Event{Recall: &peerv1.Recall{Consumer: b.id}}, key: b.h.ID()})
	return true
}

// endRecall tells the queue that the recall in flight, if any, is complete. mu is held.
func (b *subscription) endRecall() {
	if b.recall != nil {
		b.recall()
		b.recall = nil
	}
}

// recall returns the buffered deliveries without waiting for stallTime, and then answers the
// leader.
func (c *remoteConsumer) recall() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.kept) == 0 {
		c.signal(peerv1.SignalKind_SIGNAL_KIND_RECALLED)
		return
	}
	if c.recalled = true; c.flow == flowOpen {
		c.pause()
	}
}

// watchShared sends the leader every change of the limit. told is the limit that c was attached
// with. mu is held.
func (c *remoteConsumer) watchShared(told uint32) {
	tell := func() {
		if limit := c.c.Shared.Limit(); limit != told {
			told = limit
			c.s.push(queuedOperation{h: c.h, key: c.h.id, op: &peerv1.Operation{Signal: &peerv1.Signal{
				Kind: peerv1.SignalKind_SIGNAL_KIND_SHARED_PREFETCH, Queue: c.h.id, Consumer: c.id, SharedPrefetch: limit}}})
		}
	}
	c.c.WatchShared(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		tell()
	})
	tell()
}
