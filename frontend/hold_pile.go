package frontend

import (
	"errors"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/budget"
)

// A bound for each connection does not bound a node: clients can be many, and can close and connect
// again. So the node also sums up what waits at each obstacle. While it is crowded, a message for a
// high pile stays in its socket, and other messages pass.

const (
	// highPile is the weight that may wait at one obstacle however crowded the node is.
	highPile = 1 << 20
	// closedWeight stands for the memory of a closed connection that its messages keep alive.
	closedWeight = 32 << 10
)

// obstacle is what messages wait for in a vhost: the quotas that apply to a user, or else a queue.
type obstacle struct {
	user  string // auth.Identity.Key
	queue uint64
	// rest marks the sum of what else the user has waiting: at full queues, and set aside.
	rest bool
	// wills marks the sum of the vhost's wills that wait for quotas.
	wills bool
}

// pile describes the messages of all connections at one obstacle.
type pile struct {
	weight int64
	hold   Hold          // the latest wait for a quota
	low    chan struct{} // closed when weight falls to highPile; nil unless it is above
}

// piles holds the piles that are not empty. No other lock is taken under mu.
type piles struct {
	mu      sync.Mutex
	byVHost map[string]map[obstacle]pile
}

// add changes the weight of a pile, and its hold unless that is zero.
func (ps *piles) add(vhost string, at obstacle, weight int, hold Hold) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.byVHost == nil {
		ps.byVHost = make(map[string]map[obstacle]pile)
	}
	in := ps.byVHost[vhost]
	if in == nil {
		in = make(map[obstacle]pile)
		ps.byVHost[vhost] = in
	}
	p := in[at]
	if hold != (Hold{}) {
		p.hold = hold
	}
	if p.weight += int64(weight); p.weight > highPile && p.low == nil {
		p.low = make(chan struct{})
	} else if p.weight <= highPile && p.low != nil {
		close(p.low)
		p.low = nil
	}
	if p.weight != 0 {
		in[at] = p
	} else if delete(in, at); len(in) == 0 {
		delete(ps.byVHost, vhost)
	}
}

// get returns a pile, and whether the vhost has any.
func (ps *piles) get(vhost string, at obstacle) (_ pile, some bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	in := ps.byVHost[vhost]
	return in[at], in != nil
}

func (c *Conn) atQuotas() obstacle { return obstacle{user: c.user.Key()} }

func (h *publishBuffer) pileUp(at obstacle, weight int) {
	h.c.srv.piles.add(h.c.VHost, at, weight, Hold{})
}

func (c *Conn) atRest() obstacle { return obstacle{user: c.user.Key(), rest: true} }

func (h *publishBuffer) pileAtQueue(q *routing.Queue, weight int) {
	h.pileUp(obstacle{queue: q.Def.ID}, weight)
	h.pileUp(h.c.atRest(), weight)
}

// setAside counts the connection's reservations as held until back is called. They would otherwise
// keep the messages of other tenants from arriving.
func (h *publishBuffer) setAside() (back func()) {
	if h.c.Account.Total() <= budget.Allowance {
		return func() {}
	}
	// The pile comes first: the next message in line looks at it as soon as there is room.
	n := int(h.c.Account.Total())
	h.pileUp(h.c.atRest(), n)
	restore := h.c.Account.SetAside()
	return func() {
		restore()
		h.pileUp(h.c.atRest(), -n)
	}
}

// held returns the bytes that wait for quotas and full queues.
func (s *Server) held() int64 { return s.opts.Budget.Used(budget.Held) + s.opts.Budget.Aside() }

// crowded reports whether the node has used up the share of connections that do not consume.
func (s *Server) crowded() bool { return s.held() >= s.opts.Budget.Share(budget.Held)/2 }

// ownPile is pileAhead for a reservation whose queues are not known: it goes by the user. A client
// that holds deliveries is stopped last, because its acknowledgements make room.
func (c *Conn) ownPile() pile {
	if !c.srv.crowded() {
		return pile{}
	}
	shares := c.srv.held() / c.opts.Budget.Share(budget.Held)
	if shares < 1 && c.consumes() || shares < 3 && c.holds(0, 1) {
		return pile{}
	}
	at, _ := c.srv.piles.get(c.VHost, c.atQuotas())
	if at.low == nil && shares >= 1 && !c.consumes() { // the full queue may be the one that it drains
		at, _ = c.srv.piles.get(c.VHost, c.atRest())
		at.hold = Hold{Reason: "other messages of the user wait for a quota or a full queue", Blocked: true}
	}
	return at
}

// bodyPile returns the pile that keeps the current message's body in the socket.
func (p *Publisher) bodyPile() pile {
	if at := p.pileAhead(p.props.raw); p.crowded {
		return at
	}
	return p.c.ownPile()
}

func (c *Conn) consumes() bool {
	return c.anyDeliveries(func(d *Deliveries) bool { return len(d.consumers) > 0 || d.tally.unacked > 0 })
}

// pileAhead returns a high pile that the next message must not join, or one whose low is nil. It
// sets p.crowded. The reader of a consumer must go on, because its acknowledgements make room.
func (p *Publisher) pileAhead(properties []byte) pile {
	c := p.c
	if p.crowded = false; !c.srv.crowded() || p.mode == ModeTx || c.names == &localNames {
		return pile{}
	}
	own, some := c.srv.piles.get(c.VHost, c.atQuotas())
	if p.crowded = some && !c.consumes(); !p.crowded {
		return pile{}
	}
	if own.low != nil {
		return own
	}
	var view wire.PropertyView
	vhost := c.Access.Routes()
	if vhost == nil || wire.ScanProperties(properties, &view) != nil {
		return pile{}
	}
	x := vhost.Exchange(p.route.exchange)
	if x == nil {
		return pile{}
	}
	targets, _ := vhost.RouteMessage(nil, x, &exchange.Message{Key: p.route.parsed.RoutingKey, Headers: view.Headers,
		CorrelationID: view.CorrelationID, MessageID: view.MessageID, Timestamp: view.Timestamp, Envelope: p.envelope})
	for _, q := range append(targets, x.Sequencer()) {
		if q == nil || !q.BlocksPublishers() {
			continue
		}
		if at, _ := c.srv.piles.get(c.VHost, obstacle{queue: q.Def.ID}); at.low != nil && c.Access.CheckPublish(p.route.exchange) == nil {
			at.hold = holdAt(q)
			return at
		}
	}
	return pile{}
}

// awaitPiles stops the reader while pileAhead finds a pile. It returns ErrEnding if the connection
// ends first.
func (p *Publisher) awaitPiles(properties []byte) error {
	if p.pileAhead(properties).low == nil {
		return nil
	}
	p.waiting()
	p.c.Suspend()
	defer p.c.Resume()
	defer p.c.ensurePublishBuffer().setAside()()
	return p.c.awaitPile(func() pile { return p.pileAhead(properties) })
}

// awaitPile waits while ahead finds a pile. What the connection has reserved joins no pile meanwhile,
// or it could wait for itself.
func (c *Conn) awaitPile(ahead func() pile) error {
	at := ahead()
	if at.low == nil {
		return nil
	}
	h := c.ensurePublishBuffer()
	defer c.Account.SetAside()()
	defer h.tell(byQueue, "")
	defer h.behind.Store(nil)
	for ; at.low != nil; at = ahead() {
		hold := at.hold
		h.behind.Store(&hold)
		select {
		case <-at.low:
		case <-c.interrupt:
			return ErrEnding
		case <-time.After(recheck):
			if hold.Blocked {
				h.tell(byQueue, hold.Reason)
			}
		}
	}
	return nil
}

// hurry ends the wait of drain if cause leaves no time for it. The messages of a Local pass quotas
// and full queues then, so that those of its successor do not overtake them.
func (h *publishBuffer) hurry(cause error) {
	if _, local := h.c.client.(localClient); local {
		h.force()
		time.AfterFunc(recheck, h.detach) // they may still wait for the disks
	} else if e, ok := errors.AsType[*wire.Error](cause); errors.Is(cause, errAborted) || (ok && e.Code == wire.ConnectionForced) {
		h.detach()
	}
}

// drain waits, for Options.CloseTimeout at most, until the messages of a connection that has ended
// are with their queues. The rest go on waiting without it.
func (h *publishBuffer) drain() {
	h.hurry(h.c.Cause()) // the publishBuffer may be younger than the cause
	defer time.AfterFunc(h.c.opts.CloseTimeout, h.detach).Stop()
	done := func() {}
	if h.c.Cluster != nil {
		done = h.c.Cluster.Linger()
	}
	h.c.Outlast(func(stopping <-chan struct{}) {
		defer done()
		h.linger(stopping)
	})
	<-h.detached
	h.telling.Lock()
	h.mute = true
	h.telling.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	for p, o := range h.owners {
		h.owners[p] = heldBy{weight: o.weight}
	}
}

// linger lasts while a connection that has ended has messages. They pass quotas and full queues if
// the node stops or is drained, if the cluster stops serving, or if they are too small for awaitPile
// and the whole share is used up.
func (h *publishBuffer) linger(stopping <-chan struct{}) {
	srv := h.c.srv
	srv.opts.Budget.Count(budget.Held, closedWeight)
	defer srv.opts.Budget.Count(budget.Held, -closedWeight)
	detached := h.detached
	serving := func() bool { return !srv.Refusing() && h.clusterServes() }
	for s := h.state(); h.weight.Load() > 0 && !h.isForced() && serving(); s = h.state() {
		at := h.c.atQuotas()
		if s.queueID != 0 {
			at = obstacle{queue: s.queueID}
		}
		h.pileUp(at, closedWeight)
		select {
		case <-s.progress:
		case <-time.After(recheck):
		case <-stopping:
			h.force()
		case <-detached:
			detached = nil
			// Enough must stay behind for awaitPiles to go on stopping other clients.
			own := h.weight.Load() + closedWeight
			if p, _ := srv.piles.get(h.c.VHost, at); p.weight-own > highPile && own <= highPile && srv.held()-own > srv.opts.Budget.Share(budget.Held) {
				h.force()
			}
		}
		h.pileUp(at, -closedWeight)
	}
	h.force()
	h.awaitDisks(stopping)
	h.detach()
}

func (h *publishBuffer) clusterServes() bool {
	return h.c.Cluster == nil || h.c.Cluster.State().Serves()
}
