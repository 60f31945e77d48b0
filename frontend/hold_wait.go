package frontend

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/budget"
)

// The reader goes on while messages are held, because the acknowledgements that end the wait may
// lie behind them. These bound the held bytes; see publishBuffer.readAhead.
const (
	slowedAhead  = transport.SmallInput // of any connection
	blockedAhead = 1 << 20              // of one whose wait has no known end
)

// holdState is a snapshot of a publishBuffer.
type holdState struct {
	wait     quota.Wait
	full     *routing.Queue // one of the full queues, or nil
	queueID  uint64         // the ID of full, or else of any queue with a queue buffer, or 0
	asking   bool
	progress <-chan struct{}
}

func (h *publishBuffer) state() holdState {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.progress == nil {
		h.progress = make(chan struct{})
	}
	s := holdState{wait: h.wait, asking: h.asking > 0, progress: h.progress}
	for id, l := range h.queueBuffers {
		if s.queueID = id; l.full {
			s.full = l.to
		}
		if l.full || len(h.queueBuffers) == h.asking {
			break
		}
	}
	return s
}

// readAhead returns the weight above which the reader stops. Half of the node's share is kept for
// connections that consume.
func (h *publishBuffer) readAhead(s holdState) int64 {
	switch {
	case h.c.srv.held() < h.c.opts.Budget.Share(budget.Held) && h.c.consumes():
		return int64(max(h.c.opts.InflightBytes, slowedAhead))
	case !h.c.srv.crowded() && (s.wait.Blocked || s.full != nil):
		return blockedAhead
	}
	return slowedAhead
}

// awaitHeld stops the reader between two reads while too much is held. It goes on serving RunOnReader.
func (c *Conn) awaitHeld() {
	if h := c.publishBuffer.Load(); h != nil && h.weight.Load() > slowedAhead {
		h.awaitWeight(func(s holdState) int64 {
			_ = c.attend() // the error also interrupts the wait
			return h.readAhead(s)
		})
	}
}

// awaitWeight waits until the weight is within the limit, or the connection ends. A full queue
// concerns the whole connection only now, so only now does the client hear of it.
func (h *publishBuffer) awaitWeight(limit func(holdState) int64) {
	h.c.Suspend()
	defer h.c.Resume()
	defer h.tell(byQueue, "")
	s := h.state()
	if h.weight.Load() <= limit(s) {
		return
	}
	defer h.setAside()()
	for ; h.weight.Load() > limit(s); s = h.state() {
		select {
		case <-s.progress:
		case <-h.c.interrupt:
			return
		case <-time.After(recheck):
			if s.full != nil {
				h.tell(byQueue, fullReason(s.full))
			}
		}
	}
}

// awaitQueueBuffers lets messages reach queues that are not full before the client's next request.
// It also bounds what a single read can add to the weight, by fanning out.
func (h *publishBuffer) awaitQueueBuffers(p *Publisher) {
	s, most := h.state(), 2*int64(max(h.c.opts.InflightBytes, blockedAhead))
	if !s.asking && h.weight.Load() <= most {
		return
	}
	p.suspend()
	defer h.c.Resume()
	for late := time.After(recheck); s.asking; s = h.state() {
		select {
		case <-s.progress:
		case <-late: // there is no leader
			h.mu.Lock()
			for _, l := range h.queueBuffers {
				h.setFull(l)
			}
			h.mu.Unlock()
			late = time.After(recheck)
		}
	}
	if h.weight.Load() > most {
		h.awaitWeight(func(holdState) int64 { return most })
	}
}

// Indexes into publishBuffer.blocks.
const (
	byQuota = iota
	byQueue
)

// tell records a reason why the connection is blocked, or with "" its end, and informs the client.
func (h *publishBuffer) tell(by int, reason string) {
	h.telling.Lock()
	defer h.telling.Unlock()
	was := cmp.Or(h.blocks[:]...)
	h.blocks[by] = strings.ToValidUTF8(reason[:min(len(reason), math.MaxUint8)], "")
	// During an alarm the client stays blocked; see alarmOver.
	if now := cmp.Or(h.blocks[:]...); now != was && !h.mute && !h.c.blocked.Load() && !h.c.Interrupted() {
		h.c.Log.Debug("publishing connection blocked or released", "reason", now)
		h.c.client.Blocked(now)
	}
}

// alarmOver tells the client that it may publish again, or what still blocks it.
func (c *Conn) alarmOver() {
	c.blocked.Store(false)
	reason := ""
	if h := c.publishBuffer.Load(); h != nil {
		h.telling.Lock()
		defer h.telling.Unlock()
		reason = cmp.Or(h.blocks[:]...)
	}
	c.client.Blocked(reason)
}

// Hold says what holds back the messages of a connection. It is zero if nothing does.
type Hold struct {
	Reason  string // names the quota or the queue
	Queue   string // the full queue; empty for a quota
	Keys    bool   // the vhost has no memory for more deduplication keys
	Blocked bool   // the messages wait for consumers or an operator, not just for their turn
	// Stuck means that the server has stopped reading although the client holds deliveries, so their
	// acknowledgements wait too.
	Stuck bool
}

func (c *Conn) heldBy() (held Hold) {
	h := c.publishBuffer.Load()
	if h == nil {
		return held
	}
	if behind := h.behind.Load(); behind != nil {
		return *behind
	}
	if h.weight.Load() == 0 {
		return held
	}
	s := h.state()
	if held = (Hold{Reason: s.wait.Reason, Blocked: s.wait.Blocked}); s.full != nil && !held.Blocked {
		held = holdAt(s.full)
	}
	held.Stuck = held.Blocked && h.weight.Load() > h.readAhead(s) && c.holds(0, 1)
	return held
}

// HeldConnection is a connection whose messages are held back.
type HeldConnection struct {
	Connection
	Hold
}

// Held returns the open connections whose messages are held back, and the bytes of all such messages.
func (s *Server) Held() (list []HeldConnection, bytes int64) {
	if bytes = s.held(); bytes == 0 {
		return nil, 0
	}
	var holding []*Conn
	s.mu.Lock()
	for c := range s.conns {
		if c.publishBuffer.Load() != nil && c.ready() {
			holding = append(holding, c)
		}
	}
	s.mu.Unlock()
	for _, c := range holding {
		if held := c.heldBy(); held.Reason != "" {
			list = append(list, HeldConnection{c.describe(), held})
		}
	}
	return list, bytes
}

// admitCommit waits until the transaction has passed the quotas and none of its queues is full. It
// then takes effect as a whole, so no settlement precedes its messages. It does not wait for a queue
// whose deliveries it settles, which may be the only way for that queue to get room.
func (p *Publisher) admitCommit() error {
	for i := range p.held {
		p.noteBlocking(p.held[i].sequencer)
		p.noteBlocking(p.held[i].targets...)
	}
	full := p.forwarded
	p.forwarded = nil
	k := p.newHeldPush(0)
	if k == nil {
		return nil
	}
	d := p.ch.Deliveries
	d.mu.Lock()
	acks := slices.Concat(d.held, p.acks)
	d.mu.Unlock()
	admitted := make(chan struct{})
	batch := &queue.Batch{Complete: func(*queue.Batch) { close(admitted) }}
	for q := range full {
		if !slices.ContainsFunc(acks, func(a heldAck) bool { return a.handle.ID() == q.Def.ID }) {
			k.awaitRoom(q, batch, 0)
		}
	}
	k.Cost[quota.Stored], k.worker, p.bodies = uint64(p.bytes), len(acks) > 0, 0
	k.submit(batch)
	p.suspend()
	defer p.c.Resume()
	defer p.c.ensurePublishBuffer().setAside()()
	select {
	case <-admitted:
	case <-p.c.interrupt:
	}
	if p.c.Interrupted() {
		return ErrEnding
	}
	return nil
}

// admitOnce waits until k, which is of a directCall, may be published.
func (h *publishBuffer) admitOnce(k *heldPush) error {
	if h.once.exempt {
		h.admitWill(k)
		return nil
	}
	for _, b := range k.blocks {
		if h.c.srv.rations.disk.Hopeless(b.demand()) {
			return errLowOnDisk
		}
	}
	for {
		w := h.client.Admit(h.c.Access.Quotas(), &k.Load, func() bool { return false })
		if w.Blocked {
			return fmt.Errorf("%w: %s", ErrBlocked, w.Reason)
		} else if w.Over == nil {
			break
		}
		select {
		case <-w.Over:
		case <-time.After(recheck):
		case <-h.once.ctx.Done():
			return h.once.ctx.Err()
		}
	}
	defer context.AfterFunc(h.once.ctx, h.force)()
	for i, b := range k.blocks {
		if b.to.BlocksPublishers() && h.askRoom(b.to, queue.RoomRequest{Sizes: bodySizes(k.blocks[i:], 1), Wait: true}, nil) == 0 {
			return fmt.Errorf("%w: %s", ErrBlocked, fullReason(b.to))
		}
	}
	return h.once.ctx.Err()
}
