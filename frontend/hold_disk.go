package frontend

import (
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/cluster/routing"
)

// The disk alarm cannot stop what is in flight. A Raft log cannot refuse it either, and has the
// acknowledgements behind it. So a node sends its queues no more than the disks can still take, and
// counts a message once for each queue. The rest waits in its connection's publishBuffer, as for a quota.
//
// Half of the node's share is kept for connections that have nothing in flight. Publishers whose queue
// has no leader thus do not stop those of other queues. A message that needs more than that half may
// exceed the share, or it would wait for ever on a disk that has room for it. The node has only one
// of those in flight.

// racers is how many publishers may find room at the same moment without a claim.
const racers = 16

// diskRoom bounds a node's published bytes in flight by the free disk space. It is safe for concurrent use.
type diskRoom struct {
	share  func() (share, room int64)    // Options.DiskShare; may be nil
	flying atomic.Int64                  // what the flows count, and the claims
	moved  atomic.Pointer[chan struct{}] // closed when there may be more room; nil unless something waits
}

// demand is what messages ask of the disks.
type demand struct {
	bytes      int64
	replicated bool // some go to a Raft log
}

// demandOf returns the demand of size bytes for a queue. A queue without a definition is a stream.
func demandOf(to *routing.Queue, size int, persistent bool) demand {
	switch {
	case to.Def == nil || to.Def.Group != 0:
		return demand{int64(size), size > 0}
	case to.Def.Durable && persistent:
		return demand{bytes: int64(size)}
	}
	return demand{}
}

func blockDemand(to *routing.Queue, b *block.Block) demand {
	return demandOf(to, b.Size(), b.Persistent > 0)
}

func (r *diskRoom) limits() (share, room int64) {
	if r.share == nil {
		return 0, 0
	}
	return r.share()
}

// ample reports whether n bytes may go to their queues without a claim.
func (r *diskRoom) ample(n int) bool {
	limit, _ := r.limits()
	return limit == 0 || r.flying.Load()+racers*int64(n) <= limit/2
}

// hopeless reports whether d has to wait until the fullest disk has more room.
func (r *diskRoom) hopeless(d demand) bool {
	_, room := r.limits()
	return d.replicated && room > 0 && d.bytes > room
}

// claim counts d as in flight, or returns what it has to wait for. The caller takes the bytes off
// again once its flow has them. It must also try again from time to time.
func (r *diskRoom) claim(d demand, from *flow) quota.Wait {
	for moved := (<-chan struct{})(nil); ; moved = r.watch() {
		limit, room := r.limits()
		// The store refuses by itself what it has no room for, and keeps the room for deletions.
		if limit == 0 || d.bytes == 0 || (d.bytes > limit && !d.replicated) {
			r.flying.Add(d.bytes)
			return quota.Wait{}
		}
		if !from.idle() {
			limit /= 2
		} else if d.bytes > limit/2 {
			limit = min(limit/2+d.bytes, room)
		}
		for was := r.flying.Load(); was+d.bytes <= limit; was = r.flying.Load() {
			if r.flying.CompareAndSwap(was, was+d.bytes) {
				return quota.Wait{}
			}
		}
		if moved != nil { // it was watched before this look, so no change is missed
			return quota.Wait{Over: moved, Reason: lowOnDisk, Blocked: r.hopeless(d)}
		}
	}
}

// lowOnDisk is the reason of a wait for room, in the words of the disk alarm.
const lowOnDisk = "low on disk"

// count adds n bytes, which may be negative, to those in flight.
func (r *diskRoom) count(n int64) {
	if n != 0 {
		r.flying.Add(n)
	}
	if n < 0 {
		r.wake()
	}
}

// watch returns a channel that the next wake closes.
func (r *diskRoom) watch() <-chan struct{} {
	for {
		if moved := r.moved.Load(); moved != nil {
			return *moved
		}
		r.moved.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

func (r *diskRoom) wake() {
	if moved := r.moved.Load(); moved != nil && r.moved.CompareAndSwap(moved, nil) {
		close(*moved)
	}
}

// pass sends the blocks of k on, one by one, until one has to wait for room on the disks. order is held.
func (h *publishBuffer) pass(k *parcel) quota.Wait {
	room := &h.c.srv.rations.disk
	for ; len(k.blocks) > 0; k.blocks = k.blocks[1:] {
		b := k.blocks[0]
		var d demand
		if !h.isForced() {
			d = blockDemand(b.to, &b.Block)
		}
		if w := room.claim(d, &h.c.flow); w.Over != nil {
			// A client that is about to hear of an alarm needs no second notice.
			w.Blocked = w.Blocked && !h.c.blockDue.Load() && !h.c.blocked.Load()
			return w
		}
		if !h.enterLane(b) {
			k.weight += b.weight
			h.send(b)
		}
		room.count(-d.bytes)
		k.blocks[0] = heldBlock{}
	}
	return quota.Wait{}
}

// sendInTurn sends a block of a directCall once the disks have room. The call is admitted, so its
// other queues may have the message already. A wait without a known end thus sends the block too.
func (h *publishBuffer) sendInTurn(b heldBlock) {
	room, d := &h.c.srv.rations.disk, blockDemand(b.to, &b.Block)
	for !h.once.exempt && h.once.ctx.Err() == nil {
		w := room.claim(d, &h.c.flow)
		if w.Over == nil {
			h.send(b)
			room.count(-d.bytes)
			return
		}
		if w.Blocked {
			break
		}
		select {
		case <-w.Over:
		case <-time.After(recheck):
		case <-h.once.ctx.Done():
		}
	}
	h.send(b)
}

// claimCommit waits until the disks have room for the whole transaction. release must follow its push.
func (p *Publisher) claimCommit() (release func(), err error) {
	room := &p.c.srv.rations.disk
	if len(p.held) == 0 || room.ample(p.bytes) {
		return func() {}, nil
	}
	var d demand
	for i := range p.held {
		for _, q := range p.held[i].targets {
			one := demandOf(q, p.bytes, true)
			d = demand{max(d.bytes, one.bytes), d.replicated || one.replicated}
		}
	}
	w := room.claim(d, &p.c.flow)
	if w.Over != nil {
		h := p.c.ensurePublishBuffer()
		p.suspend()
		defer p.c.Resume()
		defer h.setAside()()
		defer h.tell(byQueue, "")
		for ; w.Over != nil; w = room.claim(d, &p.c.flow) {
			if w.Blocked {
				h.tell(byQueue, w.Reason)
			}
			select {
			case <-w.Over:
			case <-time.After(recheck):
			case <-p.c.interrupt:
				return nil, ErrEnding
			}
		}
	}
	return func() { room.count(-d.bytes) }, nil
}
