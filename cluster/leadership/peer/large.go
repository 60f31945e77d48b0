package peer

import (
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/queue"
)

// A window admits one message of any size, and the other node must keep it until its client reads.
// So the leader charges large deliveries to their tenant until they are credited, and sends no more
// of them above the tenant's share.

// largeLine holds the subscriptions that wait for their tenant's share, in order. Its lock comes after
// subscription.mu.
type largeLine struct {
	mu      sync.Mutex
	waiting []*subscription // each has inLine set
}

// admitsLarge reports whether the next delivery of from may be sent. If not, b is unblocked later.
// mu is held.
func (b *subscription) admitsLarge(from *queue.Consumer) bool {
	if b.large = from.ExpectsLarge() && b.holding.Pool != nil; !b.large {
		return true
	}
	l := &b.s.svc.large
	l.mu.Lock()
	defer l.mu.Unlock()
	if b.holding.Fits(0) {
		return true
	}
	if !b.inLine {
		b.inLine, l.waiting = true, append(l.waiting, b)
		b.holding.Pool.Waiting.Add(1)
	}
	return false
}

// recharge follows a change of b.bytes. mu is held.
func (b *subscription) recharge() {
	if b.charged = min(b.charged, b.bytes); b.large {
		b.charged = b.bytes
	}
	if b.holding.Set(b.charged) < 0 {
		b.s.svc.large.serve()
	}
}

// serve unblocks the subscriptions that have room.
func (l *largeLine) serve() {
	var wake []*subscription
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting = slices.DeleteFunc(l.waiting, func(b *subscription) bool {
		if b.inLine = !b.holding.Fits(0); !b.inLine {
			wake = append(wake, b)
			b.holding.Pool.Waiting.Add(-1)
		}
		return !b.inLine
	})
	if len(wake) > 0 {
		go func() { // the caller holds the lock of a subscription
			for _, b := range wake {
				b.unblock()
			}
		}()
	}
}

// forget removes a subscription that has ended.
func (l *largeLine) forget(b *subscription) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b.inLine {
		b.inLine, l.waiting = false, slices.DeleteFunc(l.waiting, func(w *subscription) bool { return w == b })
		b.holding.Pool.Waiting.Add(-1)
	}
}
