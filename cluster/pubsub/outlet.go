package pubsub

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

const (
	// outletGrace is how long an outlet waits for its feed to reconnect.
	outletGrace = 5 * time.Second
	// outletBacklog is the number of bytes in flight to a node from which publishers are slowed.
	outletBacklog = 2 << 20
)

// elsewhere is the audience of every filter of another node.
var elsewhere = new(audience)

// outlet sends another node the messages that match its filters. The publishers' budgets bound what
// it holds.
type outlet struct {
	hub      *Hub
	node     string
	id       uint64
	branches map[Exchange]branch // guarded by Hub.mu; none is empty

	mu         sync.Mutex
	link       *link // the latest, or nil after drop; writers also hold Hub.mu
	next       *peerv1.FeedResponse
	blocks     map[uint64]outgoing // by number; not accepted yet
	bytes      int                 // of blocks
	sent, last uint64              // the blocks after sent, up to last, wait for the writer
	room       int                 // bytes that it may still keep while it lingers; negative for good after a gap
	lingers    bool                // see linger
}

type outgoing struct {
	exchange Exchange
	*queue.Publication
}

// Serve handles a connection that another node's hub has dialled, until it ends.
func (h *Hub) Serve(node string, c net.Conn) {
	l := h.newLink(h.life, node, c)
	defer l.close()
	var hello peerv1.FeedHello
	if l.receive(&hello) != nil || h.life.Err() != nil { // a new outlet would tell the feed of a gap
		return
	}
	if hello.Starting {
		ctx, cancel := context.WithTimeout(h.life, peerWait)
		defer cancel()
		h.greet(node, ctx.Done())
		return
	}
	o, welcome, done := h.openOutlet(node, l, &hello)
	confirm(done...)
	defer o.expire(l)
	if l.send(welcome) != nil {
		return
	}
	l.startWriter(func() proto.Message { return o.frame(l) })
	for first := true; ; first = false {
		var r peerv1.FeedRequest
		if l.receive(&r) != nil {
			return
		}
		if r.Change != 0 {
			o.apply(l, &r, first)
		}
		o.mu.Lock()
		done = o.take(nil, r.Accepted...)
		o.mu.Unlock()
		confirm(done...)
		if h.closing.Load() {
			h.mu.Lock()
			h.moved.Wake()
			h.mu.Unlock()
		}
	}
}

// openOutlet attaches l to the outlet that hello names, or to a new one. The caller confirms done.
func (h *Hub) openOutlet(node string, l *link, hello *peerv1.FeedHello) (_ *outlet, _ *peerv1.FeedWelcome, done []*queue.Publication) {
	h.mu.Lock()
	defer h.mu.Unlock()
	o := h.outlets[node]
	if o != nil {
		if o.link.cut(); o.id != hello.Outlet || !o.resume() {
			done, o = o.drop(), nil
		}
	}
	if o == nil {
		o = &outlet{hub: h, node: node, id: rand.Uint64() | 1, branches: map[Exchange]branch{}, blocks: map[uint64]outgoing{}}
		h.outlets[node] = o
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.link, o.next, o.sent = l, new(peerv1.FeedResponse), min(hello.Received, o.last)
	return o, &peerv1.FeedWelcome{Outlet: o.id, Starting: !h.started}, o.takeUpTo(done, o.sent)
}

// expire drops the outlet unless another link replaces l in time.
func (o *outlet) expire(l *link) {
	h, grace := o.hub, outletGrace
	h.mu.Lock()
	defer h.mu.Unlock()
	if o.link != l {
		return
	}
	if len(o.branches) == 0 { // no subscriber is left to wait for
		grace = 0
	}
	time.AfterFunc(grace, func() { o.linger(l, time.Time{}) })
}

// drop removes the outlet and its filters, and returns what the caller must confirm. Hub.mu is held.
func (o *outlet) drop() []*queue.Publication {
	delete(o.hub.outlets, o.node)
	for x := range o.branches {
		o.hub.install(x)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.link = nil
	return o.takeUpTo(nil, o.last)
}

// take moves blocks to done. mu is held.
func (o *outlet) take(done []*queue.Publication, numbers ...uint64) []*queue.Publication {
	for _, n := range numbers {
		if b, ok := o.blocks[n]; ok {
			delete(o.blocks, n)
			o.bytes -= b.Block.Size()
			done = append(done, b.Publication)
		}
	}
	return done
}

func (o *outlet) takeUpTo(done []*queue.Publication, last uint64) []*queue.Publication {
	for n := range o.blocks {
		if n <= last {
			done = o.take(done, n)
		}
	}
	return done
}

// apply puts the changes of r into effect and answers them. whole means that r lists all filters.
func (o *outlet) apply(l *link, r *peerv1.FeedRequest, whole bool) {
	h := o.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if o.link != l {
		return
	}
	o.setFilters(r.Filters, whole)
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, m := range r.Claims {
		for _, c := range h.evictBefore(clientID{string(m.Vhost), string(m.Client)}, m.Stamp, o.node, m.CleanStart) {
			o.next.Evicting = append(o.next.Evicting, m.Stamp)
			c.released = append(c.released, func() {
				o.mu.Lock()
				defer o.mu.Unlock()
				if o.link == l {
					o.next.Evicted = append(o.next.Evicted, m.Stamp)
					l.due.raise()
				}
			})
		}
	}
	o.next.Change = r.Change
	l.due.raise()
}

// setFilters changes each exchange's routes in one step. Hub.mu is held.
func (o *outlet) setFilters(filters []*peerv1.FeedFilter, whole bool) {
	changed := map[Exchange]bool{}
	if whole {
		for x, b := range o.branches {
			o.branches[x], changed[x] = branch{to: b.to}, true
		}
	}
	for _, f := range filters {
		x := Exchange{string(f.Vhost), string(f.Exchange)}
		b, ok := o.branches[x]
		if !ok {
			b = o.hub.newBranch(x, o.node, func(p *queue.Publication) { o.publish(x, p) })
		}
		a := elsewhere
		if f.Removed {
			a = nil
		}
		b.filters = b.filters.with(o.hub.Rules(), string(f.Filter), a)
		o.branches[x], changed[x] = b, true
	}
	for x := range changed {
		if o.branches[x].filters == nil {
			delete(o.branches, x)
		}
		o.hub.install(x)
	}
}

func (o *outlet) publish(x Exchange, p *queue.Publication) {
	compact(&p.Block)
	o.mu.Lock()
	if o.link == nil || o.lingers || o.room < 0 {
		if o.link != nil && o.room >= 0 {
			o.last++
			o.bytes += p.Block.Size()
			o.keep(o.last, outgoing{x, p})
		}
		o.mu.Unlock()
		confirm(p)
		return
	}
	defer o.mu.Unlock()
	if o.bytes += p.Block.Size(); o.bytes > outletBacklog {
		slowDown(p)
	}
	o.last++
	o.blocks[o.last] = outgoing{x, p}
	o.link.due.raise()
}

// frame returns what to send next over l.
func (o *outlet) frame(l *link) *peerv1.FeedResponse {
	o.mu.Lock()
	defer o.mu.Unlock()
	r := new(peerv1.FeedResponse)
	if o.link != l {
		return r
	}
	r, o.next = o.next, r
	for size := 0; o.sent < o.last; {
		if size >= frameBytes {
			l.due.raise()
			break
		}
		o.sent++
		if b, ok := o.blocks[o.sent]; ok {
			size += b.Block.Size()
			r.Blocks = append(r.Blocks, &peerv1.FeedBlock{Number: o.sent, Vhost: []byte(b.exchange.VHost),
				Exchange: []byte(b.exchange.Name), Records: b.Block.Records, Tail: b.Block.Tail})
		}
	}
	return r
}
