package frontend

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/diskroom"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/budget"
)

const (
	// recheck is how often a waiting goroutine looks for changes that nothing signals.
	recheck = time.Second
	// heldPushOverhead is about how many bytes a heldPush, or a block in it, needs beside its
	// records.
	heldPushOverhead = 256
)

// publishBuffer keeps a connection's messages while a quota, a full queue or a nearly full disk holds
// them back. They pass the quotas and the disks in one line, and then wait in a queue buffer if
// their queue blocks publishers. A connection gets a publishBuffer when it first meets any of
// these, and a goroutine runs only while something waits.
type publishBuffer struct {
	c      *Conn
	weight atomic.Int64  // bytes of memory in line and queue buffers; changed under mu
	forced chan struct{} // closed when the messages must pass all quotas and full queues
	force  func()        // closes forced
	final  chan struct{} // closed, after forced, when they cannot wait for the disks either
	work   sync.WaitGroup
	once   *directCall // nil except in Server.publish

	shedWeight atomic.Int64 // sum of heldBlock.shed
	redated    atomic.Int64 // the latest time to which send has dated a block

	detached chan struct{}        // closed when the connection's end no longer waits for the messages
	detach   func()               // closes detached
	behind   atomic.Pointer[Hold] // set during Conn.awaitBacklog

	// order is held while pushes leave the line, and guards these. It is the first lock taken.
	order   sync.Mutex
	line    []*heldPush
	client  quota.Client
	claim   diskroom.Claim // for the next block of line[0]
	serving bool           // serve runs

	// mu guards the rest. Only heldBacklogs.mu is taken under it.
	mu           sync.Mutex
	wait         quota.Wait              // of line[0]
	queueBuffers map[uint64]*queueBuffer // by queue ID
	asking       int                     // queue buffers that are not full
	owners       map[*Publisher]heldBy
	progress     chan struct{} // closed at the next change; nil while no goroutine waits

	telling sync.Mutex // guards blocks and mute, and orders the calls of Client.Blocked
	blocks  [2]string  // reasons, at byQuota and byQueue
	mute    bool       // the client is gone
}

// heldBy is a publisher's part of publishBuffer.weight.
type heldBy struct {
	weight int
	resume func() // see Publisher.HeldBack
}

// heldPush holds the blocks of one push.
type heldPush struct {
	quota.Load
	from       *Publisher
	batch      *queue.Batch // counted down when the push leaves the line; may be nil
	blocks     []heldBlock
	worker     bool // it is a transaction with settlements
	weight     int  // without that of blocks
	backlogged int  // its part of the backlog at the quotas; 0 if it has not waited
}

// heldBlock is a publication on its way to a queue. One without messages only waits until the queue
// is not full, and then counts its batch down.
type heldBlock struct {
	*queue.Publication
	to       *routing.Queue
	from     *Publisher
	weight   int
	shed     int  // the part of weight that takes no memory; see publishBuffer.shed
	confirms bool // its publisher waits for a confirm
}

// ensurePublishBuffer returns the connection's publishBuffer, which it creates if needed.
func (c *Conn) ensurePublishBuffer() *publishBuffer {
	if c.publishBuffer.Load() == nil {
		h := &publishBuffer{c: c, forced: make(chan struct{}), queueBuffers: make(map[uint64]*queueBuffer), owners: make(map[*Publisher]heldBy)}
		h.force = sync.OnceFunc(func() { close(h.forced) })
		h.final, h.detached = make(chan struct{}), make(chan struct{})
		h.claim = c.srv.rations.disk.Claim(diskroom.Demand{})
		h.detach = sync.OnceFunc(func() { close(h.detached) })
		c.publishBuffer.CompareAndSwap(nil, h)
	}
	return c.publishBuffer.Load()
}

// LoadQuotas looks up the quotas for the next messages. Finish does so itself. A caller of
// PublishPacked calls it once for each read.
func (p *Publisher) LoadQuotas() { p.slice = p.c.Access.Quotas().Slice() }

// SliceFull reports whether the messages since the last push are as many as may pass a quota at once.
func (p *Publisher) SliceFull() bool {
	return p.slice.Messages != 0 && (p.gathered >= uint64(p.slice.Messages) || max(p.bodies, uint64(p.bytes)) >= uint64(p.slice.Bytes))
}

// newHeldPush returns a heldPush for the messages since the last push, or nil if nothing can hold
// them back. Its blocks will have about size bytes.
func (p *Publisher) newHeldPush(size int) *heldPush {
	if p.gathered == 0 && len(p.pending) == 0 {
		return nil
	}
	unlimited := p.slice.Messages == 0 && !p.blockable && (size == 0 || p.c.srv.rations.disk.Ample(size))
	if h := p.c.publishBuffer.Load(); unlimited && (h == nil || h.weight.Load() == 0) {
		return nil
	}
	k := &heldPush{from: p, weight: heldPushOverhead}
	k.Cost[quota.Messages], k.Cost[quota.Bytes] = p.gathered, p.bodies
	return k
}

// add takes pub, unless it holds direct replies. Those are stored nowhere, and only the
// publisher's goroutine may pass them on.
func (k *heldPush) add(to *routing.Queue, pub *queue.Publication) bool {
	if to.Def != nil && isReplyQueue(to.Def.Name) {
		return false
	}
	b := &pub.Block
	if arena := b.Records; k.from.c.ensurePublishBuffer().weight.Load() > 0 && len(arena) < cap(arena)/2 { // it will probably wait
		b.Records = bytes.Clone(arena)
		block.PutArena(arena)
	}
	if to.Def == nil || to.Def.ID != 0 { // a tap has no ID, and stores nothing
		k.Cost[quota.Stored] += uint64(b.Size())
	}
	confirms := k.from.mode == ModeConfirm
	k.blocks = append(k.blocks, heldBlock{Publication: pub, to: to, from: k.from, weight: heldPushOverhead + b.Size(), confirms: confirms})
	return true
}

// awaitRoom makes batch, which may be nil, wait until a queue is not full.
func (k *heldPush) awaitRoom(in *routing.Queue, batch *queue.Batch, weight int) {
	if batch != nil {
		batch.Add()
	}
	k.blocks = append(k.blocks, heldBlock{Publication: &queue.Publication{Batch: batch}, to: in, from: k.from, weight: heldPushOverhead + weight})
}

// noteForwarded remembers the targets that block publishers, for a message that reaches them by way
// of a sequencer or of Divert. Those cannot wait, so the publisher waits afterwards.
func (p *Publisher) noteForwarded() {
	p.noteBlocking(p.route.sequencer)
	p.noteBlocking(p.route.targets...)
}

// noteBlocking adds the queues that block publishers to p.forwarded. It skips nil.
func (p *Publisher) noteBlocking(queues ...*routing.Queue) {
	for _, q := range queues {
		if q != nil && q.BlocksPublishers() {
			if p.blockable = true; p.forwarded == nil {
				p.forwarded = make(map[*routing.Queue]bool)
			}
			p.forwarded[q] = true
		}
	}
}

// submit passes k on as far as it can go without waiting. batch, which may be nil, completes no
// sooner than k has passed the quotas.
func (k *heldPush) submit(batch *queue.Batch) {
	p, h := k.from, k.from.c.ensurePublishBuffer()
	for q := range p.forwarded {
		k.awaitRoom(q, batch, p.bytes)
	}
	if p.divert != nil {
		k.Cost[quota.Stored] = uint64(p.bytes)
	}
	if k.batch = batch; batch != nil {
		batch.Add()
	}
	if len(k.blocks) == 0 {
		k.weight += int(p.bodies) // takes no memory, but must stop the reader too
	}
	if h.once != nil {
		h.passOnce(k)
		return
	}
	weight := k.weight
	for _, b := range k.blocks {
		weight += b.weight
	}
	h.account(p, weight)
	h.order.Lock()
	defer h.order.Unlock()
	var w quota.Wait
	if h.line = append(h.line, k); len(h.line) == 1 {
		if w = h.advance(); w.Over == nil {
			return
		}
	}
	k.backlogged = weight
	h.c.srv.heldBacklogs.add(h.c.VHost, h.c.atQuotas(), weight, Hold{Reason: w.Reason, Blocked: w.Blocked})
	if !h.serving {
		h.serving = true
		h.work.Go(h.serve)
	}
}

// advance passes on the first push of the line, or returns what it waits for. order is held.
func (h *publishBuffer) advance() (w quota.Wait) {
	k := h.line[0]
	if h.isForced() {
		k.Withdraw()
	} else {
		h.client.Link = h.c.names == &localNames
		w = h.client.Admit(h.c.Access.Quotas(), &k.Load, func() bool { return k.worker || h.c.holds(0, 1) })
	}
	if w.Over == nil {
		w = h.pass(k)
	}
	h.mu.Lock()
	if h.wait = w; w.Blocked {
		h.signal()
	}
	h.mu.Unlock()
	if w.Blocked {
		h.tell(byQuota, w.Reason)
	}
	if w.Over != nil {
		h.c.srv.heldBacklogs.add(h.c.VHost, h.c.atQuotas(), 0, Hold{Reason: w.Reason, Blocked: w.Blocked})
		return w
	}
	if k.backlogged > 0 {
		h.addBacklog(h.c.atQuotas(), -k.backlogged)
	}
	h.tell(byQuota, "")
	h.line[0], h.line = nil, h.line[1:]
	h.account(k.from, -k.weight)
	if k.batch != nil {
		k.batch.Done()
	}
	return w
}

// serve works off the line.
func (h *publishBuffer) serve() {
	again := time.NewTicker(recheck)
	defer again.Stop()
	for {
		h.c.flow.wait(h.forced)
		h.order.Lock()
		if h.serving = len(h.line) > 0; !h.serving {
			h.order.Unlock()
			return
		}
		hurry := h.forced
		if h.isForced() {
			hurry = h.final
		}
		w := h.advance()
		h.order.Unlock()
		if w.Over != nil {
			select {
			case <-w.Over:
			case <-again.C:
			case <-hurry:
			}
		}
	}
}

func (h *publishBuffer) isForced() bool {
	select {
	case <-h.forced:
		return true
	default:
		return false
	}
}

// send publishes b.
func (h *publishBuffer) send(b heldBlock) {
	if b.Block.Count == 0 {
		b.Answer(nil)
		return
	}
	now := h.c.Clock().Now()
	h.redated.Store(now)
	b.Block.Arrive(now)
	h.c.flow.launch(b.Publication)
	b.to.Handle.Publish(b.Publication)
}

// account changes the weight that is held for p.
func (h *publishBuffer) account(p *Publisher, weight int) {
	h.c.opts.Budget.Count(budget.Held, int64(weight))
	h.mu.Lock()
	h.weight.Add(int64(weight))
	o := h.owners[p]
	if o.weight += weight; o.weight > 0 {
		h.owners[p] = o
	} else {
		delete(h.owners, p)
	}
	h.signal()
	h.mu.Unlock()
	if o.weight == 0 && o.resume != nil {
		o.resume()
	}
}

// signal wakes the goroutines that wait for progress. mu is held.
func (h *publishBuffer) signal() {
	if h.progress != nil {
		close(h.progress)
		h.progress = nil
	}
}

// HeldBack reports whether messages of p wait for a quota or a full queue. If so, the latest resume
// is called once none does, on any goroutine; it must not block. A protocol with credit withholds it
// meanwhile. The outbox may be locked.
func (p *Publisher) HeldBack(resume func()) bool {
	h := p.c.publishBuffer.Load()
	if h == nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	o, held := h.owners[p]
	if held {
		h.owners[p] = heldBy{o.weight, resume}
	}
	return held
}

// anyDeliveries reports whether f, which is called with d.mu held, is true for any channel.
func (c *Conn) anyDeliveries(f func(d *Deliveries) bool) bool {
	c.mu.Lock()
	open := slices.Clone(c.listed)
	c.mu.Unlock()
	return slices.ContainsFunc(open, func(ch *Channel) bool {
		ch.Deliveries.mu.Lock()
		defer ch.Deliveries.mu.Unlock()
		return f(ch.Deliveries)
	})
}

// holds reports whether the client has at least n unsettled deliveries of a queue, or with the ID 0
// of all queues together.
func (c *Conn) holds(queueID uint64, n int) bool {
	return c.anyDeliveries(func(d *Deliveries) bool {
		d.unacked.oldest(func(e *delivery, _ uint64) bool {
			if queueID == 0 || e.handle.ID() == queueID {
				n -= int(e.left)
			}
			return n > 0
		})
		return n <= 0
	})
}
