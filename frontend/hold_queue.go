package frontend

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/slots"
)

const (
	// A queue buffer asks for room for twice as many messages as it got last time, within these
	// bounds.
	minRequest, maxRequest = 64, 4096
	// maxRoomCalls bounds a node's requests that wait at leaders, so that they leave the links between
	// nodes enough calls for other work. One vhost gets half of them.
	maxRoomCalls = 8192
	// leaderPause is the time between requests to a queue without a leader.
	leaderPause = 100 * time.Millisecond
)

// queueBuffer holds a connection's blocks for one queue that blocks publishers. It lives as
// long as its goroutine, and publishBuffer.mu guards it.
type queueBuffer struct {
	to     *routing.Queue
	blocks []heldBlock   // only the goroutine removes or changes them
	full   bool          // the queue has not granted all that it was asked for
	heavy  chan struct{} // tells the goroutine that it may have to shed
}

func fullReason(q *routing.Queue) string { return holdAt(q).Reason }

// holdAt describes the wait for a queue that grants no room.
func holdAt(q *routing.Queue) Hold {
	if !q.BlocksAtLimit() && q.ShortOfKeys() {
		return Hold{Reason: fmt.Sprintf("vhost '%s' has used up its memory for deduplication keys", q.Def.VHost), Keys: true, Blocked: true}
	}
	return Hold{Reason: fmt.Sprintf("block-publish: queue '%s' in vhost '%s' is full", q.Def.Name, q.Def.VHost), Queue: q.Def.Name, Blocked: true}
}

// holdForQueue takes b if its queue blocks publishers, or did when earlier blocks began to wait.
func (h *publishBuffer) holdForQueue(b heldBlock) bool {
	// Later messages would overtake one that waits for a sequencer; see noteForwarded.
	if b.to.Def == nil || b.Block.Count > 0 && b.to.Def.Role() == meta.RoleDeduplication {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.queueBuffers[b.to.Def.ID]
	if l == nil {
		if !b.to.BlocksPublishers() {
			return false
		}
		l = &queueBuffer{to: b.to, heavy: make(chan struct{}, 1)}
		h.queueBuffers[b.to.Def.ID] = l
		h.asking++
		h.work.Go(func() { h.serveQueueBuffer(l) })
	}
	l.blocks = append(l.blocks, b)
	h.addQueueBacklog(b.to, b.weight)
	if l.full && h.mustShed() && len(l.heavy) == 0 {
		l.heavy <- struct{}{}
	}
	return true
}

// mustShed reports whether the connection holds more than any may, while the others hold twice the
// node's share.
func (h *publishBuffer) mustShed() bool {
	return h.weight.Load() > slowedAhead && h.c.srv.held()-h.memory() >= 2*h.c.opts.Budget.Share(budget.Held)
}

// memory returns the part of the weight that is not shed.
func (h *publishBuffer) memory() int64 { return h.weight.Load() - h.shedWeight.Load() }

// countShed takes n bytes of the weight out of the node's budget or, if negative, puts them back.
func (h *publishBuffer) countShed(n int) {
	h.shedWeight.Add(int64(n))
	h.c.opts.Budget.Count(budget.Held, -int64(n))
}

// shed bounds what consumers hold at full queues. Their messages cannot stay in the sockets, where
// they would hide the acknowledgements that make room. So they enter the queue, which can page them
// out. Blocks without messages keep their places and weights, and the publisher waits as before.
func (h *publishBuffer) shed(l *queueBuffer, n int) {
	for i := range n {
		h.mu.Lock()
		b := l.blocks[i]
		size := b.Block.Size()
		if b.Block.Count == 0 {
			h.mu.Unlock()
			continue
		}
		l.blocks[i].Publication, l.blocks[i].shed = &queue.Publication{Batch: b.Batch}, size
		h.mu.Unlock()
		if b.Batch != nil {
			b.Batch.Add()
		}
		h.sendInTurn(b)
		h.countShed(size)
	}
}

// setFull ends the wait of awaitQueueBuffers for l. mu is held.
func (h *publishBuffer) setFull(l *queueBuffer) {
	if !l.full {
		l.full = true
		h.asking--
		h.signal()
	}
}

// serveQueueBuffer asks for room and fills it, until the queue buffer is empty.
func (h *publishBuffer) serveQueueBuffer(l *queueBuffer) {
	for most := maxRequest; ; {
		h.mu.Lock()
		blocks, full := l.blocks, l.full
		if len(blocks) == 0 {
			h.setFull(l)
			delete(h.queueBuffers, l.to.Def.ID)
			h.mu.Unlock()
			return
		}
		h.mu.Unlock()
		h.c.flow.wait(h.forced)
		if full && h.mustShed() && slices.ContainsFunc(blocks, func(b heldBlock) bool { return b.Block.Count > 0 }) {
			h.shed(l, len(blocks))
			continue
		}
		r := queue.RoomRequest{Sizes: bodySizes(blocks, most), Wait: full}
		r.Worker = full && len(r.Sizes) < most && h.c.holds(l.to.Def.ID, max(len(r.Sizes), 1))
		granted := h.askRoom(l.to, r, l.heavy)
		most = min(max(2*granted, minRequest), maxRequest)

		sent := 0
		for n := granted; n > 0; sent++ {
			b := blocks[sent]
			if n < b.Block.Count {
				h.sendInTurn(heldBlock{Publication: cutFront(b.Publication, n), to: b.to, confirms: b.confirms})
				break
			}
			n -= max(b.Block.Count, 1)
			h.sendInTurn(b)
			h.addQueueBacklog(l.to, -b.weight)
			h.countShed(-b.shed)
			h.account(b.from, -b.weight)
		}
		h.mu.Lock()
		clear(l.blocks[:sent])
		if l.blocks = l.blocks[sent:]; granted < max(len(r.Sizes), 1) {
			h.setFull(l)
		}
		h.mu.Unlock()
	}
}

// askRoom returns for how many messages a queue has room. A queue without a leader has none.
// giveUp, which may be nil, ends the wait for a turn.
func (h *publishBuffer) askRoom(q *routing.Queue, r queue.RoomRequest, giveUp <-chan struct{}) int {
	all, locks := max(len(r.Sizes), 1), &h.c.srv.roomLocks
	key := roomLockKey{q.Def.ID, r.Worker}
	if r.Wait {
		leave, ok := locks.enter(key, q.Def.VHost, h.forced, giveUp)
		defer leave()
		if !ok {
			return 0
		}
	} else if locks.inUse(key) {
		return 0
	}
	if h.isForced() {
		return all
	}
	a, err := queue.Ask(q.Handle, nil, queue.Query{Kind: queue.QueryRoom, Room: r})
	switch {
	case err == nil:
		return min(a.Granted, all)
	case errors.Is(err, queue.ErrGone), !h.c.Access.Exists(q.Def.ID), !q.BlocksPublishers():
		return all // the handle answers them
	case r.Wait:
		time.Sleep(leaderPause)
	}
	return 0
}

// eachRecord visits the first n records of b, and returns their length in b.Records.
func eachRecord(b *block.Block, n int, visit func(*block.Record)) (length int) {
	var r block.Record
	for range n {
		size, err := block.Parse(b.Records[length:], b.Tail, &r)
		if err != nil {
			invariant.Broken("a held message is damaged", err) // the publisher has encoded it
		}
		length = min(length+size, len(b.Records))
		visit(&r)
	}
	return length
}

// bodySizes returns the sizes of the first bodies, up to a block without messages.
func bodySizes(blocks []heldBlock, most int) (sizes []uint32) {
	for _, b := range blocks {
		n := min(b.Block.Count, most-len(sizes))
		if n == 0 {
			break
		}
		eachRecord(&b.Block, n, func(r *block.Record) { sizes = append(sizes, uint32(len(r.Body))) })
	}
	return sizes
}

// cutFront moves the first n messages of p, which has more, to a new publication.
func cutFront(p *queue.Publication, n int) *queue.Publication {
	front, rest := &queue.Publication{Batch: p.Batch, Flow: p.Flow}, &p.Block
	if p.Batch != nil {
		for i := len(p.Seqs); i < rest.Count; i++ {
			p.Seqs = append(p.Seqs, min(p.Batch.First+uint64(i), p.Batch.Last))
		}
		front.Seqs, p.Seqs = slices.Clip(p.Seqs[:n]), p.Seqs[n:]
		p.Batch.Add()
	}
	length := eachRecord(rest, n, front.Block.Append)
	rest.Records = rest.Records[:copy(rest.Records, rest.Records[length:])]
	rest.Count, rest.Persistent, rest.Bodies = rest.Count-n, rest.Persistent-front.Block.Persistent, rest.Bodies-front.Block.Bodies
	return front
}

// roomLocks lets the queue buffers of a node wait at a full queue's leader one at a time, in turn.
// A full queue then costs the same however many publishers it holds back.
type roomLocks struct {
	mu    sync.Mutex
	locks map[roomLockKey]*roomLock
	calls slots.Pool // by vhost, see maxRoomCalls
}

type roomLockKey struct {
	queue  uint64
	worker bool
}

// roomLock orders the requests for room in one queue.
type roomLock struct {
	turn  chan struct{} // a mutex that is granted in order
	users int
}

func (g *roomLocks) inUse(key roomLockKey) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.locks[key] != nil
}

// enter waits for the caller's turn, or until interrupt is closed. ok is false after giveUp.
func (g *roomLocks) enter(key roomLockKey, vhost string, interrupt, giveUp <-chan struct{}) (leave func(), ok bool) {
	g.mu.Lock()
	if g.locks == nil {
		g.locks = make(map[roomLockKey]*roomLock)
	}
	lock := g.locks[key]
	if lock == nil {
		lock = &roomLock{turn: make(chan struct{}, 1)}
		g.locks[key] = lock
	}
	lock.users++
	g.mu.Unlock()
	var call *slots.Claim // nil without the turn
	ok = true
	select {
	case lock.turn <- struct{}{}:
		call = g.calls.Request(slots.Owner{Name: vhost}, 1)
		select {
		case <-call.Granted():
		case <-interrupt:
		case <-giveUp:
			ok = false
		}
	case <-interrupt:
	case <-giveUp:
		ok = false
	}
	return func() {
		if call != nil {
			call.Release()
			<-lock.turn
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		if lock.users--; lock.users == 0 {
			delete(g.locks, key)
		}
	}, ok
}
