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
// again. So the node also sums up what waits at each bottleneck. While it is crowded, a message for
// a large backlog stays in its socket, and other messages pass.

const (
	// largeBacklog is the weight that may wait at one bottleneck however crowded the node is.
	largeBacklog = 1 << 20
	// closedWeight stands for the memory of a closed connection that its messages keep alive.
	closedWeight = 32 << 10
)

// bottleneck is what messages wait for in a vhost: the quotas that apply to a user, or else a
// queue.
type bottleneck struct {
	user  string // auth.Identity.Key
	queue uint64
	// rest marks the sum of what else the user has waiting: at full queues, and set aside.
	rest bool
	// wills marks the sum of the vhost's wills that wait for quotas.
	wills bool
}

// heldBacklog describes the messages of all connections at one bottleneck.
type heldBacklog struct {
	weight int64
	hold   Hold          // the latest wait for a quota
	low    chan struct{} // closed when weight falls to largeBacklog; nil unless it is above
}

// heldBacklogs holds the backlogs that are not empty. No other lock is taken under mu.
type heldBacklogs struct {
	mu      sync.Mutex
	byVHost map[string]map[bottleneck]heldBacklog
}

// add changes the weight of a backlog, and its hold unless that is zero.
func (ps *heldBacklogs) add(vhost string, at bottleneck, weight int, hold Hold) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.byVHost == nil {
		ps.byVHost = make(map[string]map[bottleneck]heldBacklog)
	}
	in := ps.byVHost[vhost]
	if in == nil {
		in = make(map[bottleneck]heldBacklog)
		ps.byVHost[vhost] = in
	}
	p := in[at]
	if hold != (Hold{}) {
		p.hold = hold
	}
	if p.weight += int64(weight); p.weight > largeBacklog && p.low == nil {
		p.low = make(chan struct{})
	} else if p.weight <= largeBacklog && p.low != nil {
		close(p.low)
		p.low = nil
	}
	if p.weight != 0 {
		in[at] = p
	} else if delete(in, at); len(in) == 0 {
		delete(ps.byVHost, vhost)
	}
}

// get returns a backlog, and whether the vhost has any.
func (ps *heldBacklogs) get(vhost string, at bottleneck) (_ heldBacklog, some bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	in := ps.byVHost[vhost]
	return in[at], in != nil
}

func (c *Conn) atQuotas() bottleneck { return bottleneck{user: c.user.Key()} }

func (h *publishBuffer) addBacklog(at bottleneck, weight int) {
	h.c.srv.heldBacklogs.add(h.c.VHost, at, weight, Hold{})
}

func (c *Conn) atRest() bottleneck { return bottleneck{user: c.user.Key(), rest: true} }

func (h *publishBuffer) addQueueBacklog(q *routing.Queue, weight int) {
	h.addBacklog(bottleneck{queue: q.Def.ID}, weight)
	h.addBacklog(h.c.atRest(), weight)
}

// setAside counts the connection's reservations as held until back is called. They would otherwise
// keep the messages of other tenants from arriving.
func (h *publishBuffer) setAside() (back func()) {
	if h.c.Account.Total() <= budget.Allowance {
		return func() {}
	}
	// The backlog comes first: the next message in line looks at it as soon as there is room.
	n := int(h.c.Account.Total())
	h.addBacklog(h.c.atRest(), n)
	restore := h.c.Account.SetAside()
	return func() {
		restore()
		h.addBacklog(h.c.atRest(), -n)
	}
}

// held returns the bytes that wait for quotas and full queues.
func (s *Server) held() int64 { return s.opts.Budget.Used(budget.Held) + s.opts.Budget.Aside() }

// crowded reports whether the node has used up the share of connections that do not consume.
func (s *Server) crowded() bool { return s.held() >= s.opts.Budget.Share(budget.Held)/2 }

// ownBacklog is backlogAhead for a reservation whose queues are not known: it goes by the user. A
// client that holds deliveries is stopped last, because its acknowledgements make room.
func (c *Conn) ownBacklog() heldBacklog {
	if !c.srv.crowded() {
		return heldBacklog{}
	}
	shares := c.srv.held() / c.opts.Budget.Share(budget.Held)
	if shares < 1 && c.consumes() || shares < 3 && c.holds(0, 1) {
		return heldBacklog{}
	}
	at, _ := c.srv.heldBacklogs.get(c.VHost, c.atQuotas())
	if at.low == nil && shares >= 1 && !c.consumes() { // the full queue may be the one that it drains
		at, _ = c.srv.heldBacklogs.get(c.VHost, c.atRest())
		at.hold = Hold{Reason: "other messages of the user wait for a quota or a full queue", Blocked: true}
	}
	return at
}

// bodyBacklog returns the backlog that keeps the current message's body in the socket.
func (p *Publisher) bodyBacklog() heldBacklog {
	if at := p.backlogAhead(p.props.raw); p.crowded {
		return at
	}
	return p.c.ownBacklog()
}

func (c *Conn) consumes() bool {
	return c.anyDeliveries(func(d *Deliveries) bool { return len(d.consumers) > 0 || d.tally.unacked > 0 })
}

// backlogAhead returns a large backlog that the next message must not join, or one whose low is
// nil. It sets p.crowded. The reader of a consumer must go on, because its acknowledgements make
// room.
func (p *Publisher) backlogAhead(properties []byte) heldBacklog {
	c := p.c
	if p.crowded = false; !c.srv.crowded() || p.mode == ModeTx || c.names == &localNames {
		return heldBacklog{}
	}
	own, some := c.srv.heldBacklogs.get(c.VHost, c.atQuotas())
	if p.crowded = some && !c.consumes(); !p.crowded {
		return heldBacklog{}
	}
	if own.low != nil {
		return own
	}
	var view wire.PropertyView
	vhost := c.Access.Routes()
	if vhost == nil || wire.ScanProperties(properties, &view) != nil {
		return heldBacklog{}
	}
	x := vhost.Exchange(p.route.exchange)
	if x == nil {
		return heldBacklog{}
	}
	targets, _ := vhost.RouteMessage(nil, x, &exchange.Message{Key: p.route.parsed.RoutingKey, Headers: view.Headers,
		CorrelationID: view.CorrelationID, MessageID: view.MessageID, Timestamp: view.Timestamp, Envelope: p.envelope})
	for _, q := range append(targets, x.Sequencer()) {
		if q == nil || !q.BlocksPublishers() {
			continue
		}
		if at, _ := c.srv.heldBacklogs.get(c.VHost, bottleneck{queue: q.Def.ID}); at.low != nil && c.Access.CheckPublish(p.route.exchange) == nil {
			at.hold = holdAt(q)
			return at
		}
	}
	return heldBacklog{}
}

// awaitBacklogs stops the reader while backlogAhead finds a backlog. It returns ErrEnding if the
// connection ends first.
func (p *Publisher) awaitBacklogs(properties []byte) error {
	if p.backlogAhead(properties).low == nil {
		return nil
	}
	p.waiting()
	p.c.Suspend()
	defer p.c.Resume()
	defer p.c.ensurePublishBuffer().setAside()()
	return p.c.awaitBacklog(func() heldBacklog { return p.backlogAhead(properties) })
}

// awaitBacklog waits while ahead finds a backlog. What the connection has reserved joins no backlog
// meanwhile, or it could wait for itself.
func (c *Conn) awaitBacklog(ahead func() heldBacklog) error {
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
// the node stops or is drained, if the cluster stops serving, or if they are too small for
// awaitBacklog and the whole share is used up.
func (h *publishBuffer) linger(stopping <-chan struct{}) {
	srv := h.c.srv
	srv.opts.Budget.Count(budget.Held, closedWeight)
	defer srv.opts.Budget.Count(budget.Held, -closedWeight)
	detached := h.detached
	serving := func() bool { return !srv.Refusing() && h.clusterServes() }
	for s := h.state(); h.weight.Load() > 0 && !h.isForced() && serving(); s = h.state() {
		at := h.c.atQuotas()
		if s.queueID != 0 {
			at = bottleneck{queue: s.queueID}
		}
		h.addBacklog(at, closedWeight)
		select {
		case <-s.progress:
		case <-time.After(recheck):
		case <-stopping:
			h.force()
		case <-detached:
			detached = nil
			// Enough must stay behind for awaitBacklogs to go on stopping other clients.
			own := h.weight.Load() + closedWeight
			if p, _ := srv.heldBacklogs.get(h.c.VHost, at); p.weight-own > largeBacklog && own <= largeBacklog && srv.held()-own > srv.opts.Budget.Share(budget.Held) {
				h.force()
			}
		}
		h.addBacklog(at, -closedWeight)
	}
	h.force()
	h.awaitDisks(stopping)
	h.detach()
}

func (h *publishBuffer) clusterServes() bool {
	return h.c.Cluster == nil || h.c.Cluster.State().Serves()
}
