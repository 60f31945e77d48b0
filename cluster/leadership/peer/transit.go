package peer

import (
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
)

// A no-ack delivery has left its queue when it enters the link. The leader therefore keeps it until
// the consumer's credit shows that it has arrived. If the link is lost first, the returning consumer
// says how many messages it has received, and gets the rest. None arrives twice. The consumer's
// window bounds what is kept.

// resumer is a Receiver whose consumer outlives links.
type resumer interface {
	// Resumption returns a random number that identifies the consumer, and the count of its messages.
	Resumption() (key, received uint64)
}

// unreceived are the latest deliveries to a no-ack consumer.
type unreceived struct {
	before uint64 // number of the consumer's messages that precede pieces
	pieces []queue.Piece
}

// drop forgets the first n messages.
func (u *unreceived) drop(n int) {
	u.before += uint64(n)
	whole := 0
	for ; whole < len(u.pieces) && u.pieces[whole].Count <= n; whole++ {
		n -= u.pieces[whole].Count
	}
	clear(u.pieces[:whole])
	if whole == len(u.pieces) {
		u.pieces = u.pieces[:0]
	} else if u.pieces = u.pieces[whole:]; n > 0 {
		_, u.pieces[0] = split(u.pieces[0], n)
	}
}

func (u *unreceived) count() (n int) {
	for i := range u.pieces {
		n += u.pieces[i].Count
	}
	return n
}

// remainder is what a lost link may not have brought to a consumer.
type remainder struct {
	unreceived
	from   queue.Handle
	expiry *time.Timer
}

// remainders holds them by the key of their consumer.
type remainders struct {
	mu    sync.Mutex // locked after subscription.mu
	byKey map[uint64]*remainder
}

// get returns the remainder that engine h has left for a consumer, or nil. That of an earlier engine
// does not count, because its successor may deliver the same messages.
func (rs *remainders) get(key uint64, h queue.Handle) *remainder {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r := rs.byKey[key]; r != nil && r.from == h {
		return r
	}
	return nil
}

// forget removes r, whose timer has fired or was stopped.
func (rs *remainders) forget(key uint64, r *remainder) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.byKey[key] == r {
		delete(rs.byKey, key)
	}
}

func (rs *remainders) close() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, r := range rs.byKey {
		r.expiry.Stop()
	}
	clear(rs.byKey)
}

// leaveRemainder keeps the unreceived deliveries for the consumer's next link. Its link has ended.
func (b *subscription) leaveRemainder() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.unreceived.pieces) == 0 {
		return
	}
	v, key, r := b.s.svc, b.key, &remainder{unreceived: b.unreceived, from: b.h}
	b.unreceived = unreceived{}
	v.remainders.mu.Lock()
	defer v.remainders.mu.Unlock()
	v.remainders.byKey[key] = r
	r.expiry = time.AfterFunc(v.opts.ReturnTimeout, func() {
		if v.remainders.forget(key, r); v.opts.OnUnreceived != nil {
			v.opts.OnUnreceived(r.from.ID(), r.count())
		}
	})
}

// sendRemainder sends what the consumer has missed, and then lets the queue deliver.
func (b *subscription) sendRemainder() {
	b.mu.Lock()
	if r := b.remainder; r != nil && !b.ended && !b.unwanted && r.expiry.Stop() {
		b.s.svc.remainders.forget(b.key, r)
		r.drop(int(max(b.unreceived.before, r.before) - r.before))
		b.send(r.pieces)
		b.s.out.requestWrite()
	}
	b.remainder = nil
	b.unblockLocked()
}
