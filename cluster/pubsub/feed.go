package pubsub

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// feed tells another node of this one's clients, and receives the messages for them.
type feed struct {
	hub   *Hub
	node  string
	retry signal

	outlet, received uint64 // see peerv1.FeedHello; owned by run

	// Hub.mu guards the rest.
	link     *link               // nil without a connection
	next     *peerv1.FeedRequest // gathers changes for link
	down     bool                // the node cannot be reached, so changes do not wait for it
	applied  uint64              // the latest change that is in effect on the node
	evicting map[uint64]int      // by stamp: claims on the node that are evicted but not released
}

// announce numbers a change, and has add append it to the next frame of each feed. mu is held.
func (h *Hub) announce(add func(*peerv1.FeedRequest)) uint64 {
	if h.change++; h.change == 1 && h.opts.Peers != nil {
		for _, node := range h.opts.Peers() {
			h.connect(node, false)
		}
	}
	for _, f := range h.feeds {
		if f.link != nil {
			add(f.next)
			f.next.Change = h.change
			f.link.due.raise()
		}
	}
	return h.change
}

// awaitChange waits until a change is in effect on all nodes that can be reached; see await.
func (h *Hub) awaitChange(change uint64, cancel <-chan struct{}) bool {
	return h.await(cancel, func() bool {
		for _, f := range h.feeds {
			if !f.down && f.applied < change {
				return false
			}
		}
		return true
	})
}

// Reached tells the hub that a node, which may be new, can be reached.
func (h *Hub) Reached(node string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.connect(node, true)
}

// connect makes the feed from a node dial now, unless it is connected. It returns nil if no feed is
// needed. late means that earlier changes have not waited for a new feed. mu is held.
func (h *Hub) connect(node string, late bool) *feed {
	if h.change == 0 || h.life.Err() != nil {
		return nil
	}
	f := h.feeds[node]
	if f == nil {
		f = &feed{hub: h, node: node, retry: make(signal, 1), down: late, evicting: map[uint64]int{}}
		h.feeds[node] = f
		h.running.Go(f.run)
	}
	f.retry.raise()
	return f
}

// greet returns when a starting node has this node's filters and claims.
func (h *Hub) greet(node string, cancel <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if f := h.connect(node, true); f != nil {
		change := h.announce(func(*peerv1.FeedRequest) {}) // the node's previous run cannot apply it
		h.await(cancel, func() bool { return f.applied >= change })
	}
}

// run keeps the feed connected until the hub closes or the node leaves the cluster.
func (f *feed) run() {
	h := f.hub
	for backoff := (tasks.Backoff{Last: time.Second}); ; {
		err := f.serve()
		h.opts.Logger.Debug("no feed for MQTT clients", "node", f.node, "error", err)
		h.mu.Lock()
		// After a broken connection, changes wait for one attempt to replace it.
		if f.down = f.link == nil || h.opts.Silent(f.node); f.link != nil {
			backoff.Reset()
		}
		f.link, f.next = nil, nil
		clear(f.evicting)
		over := h.life.Err() != nil || !slices.Contains(h.opts.Peers(), f.node)
		if over {
			delete(h.feeds, f.node)
		}
		h.moved.Wake()
		h.mu.Unlock()
		if over {
			return
		}
		select {
		case <-time.After(backoff.Next()):
		case <-f.retry:
		case <-h.life.Done():
		}
	}
}

// serve runs one connection.
func (f *feed) serve() error {
	h := f.hub
	c, err := h.opts.Dial(h.life, f.node)
	if err != nil {
		return err
	}
	l := h.newLink(h.life, f.node, c)
	defer l.close()
	var welcome peerv1.FeedWelcome
	if err := l.send(&peerv1.FeedHello{Outlet: f.outlet, Received: f.received}); err != nil {
		return err
	}
	if err := l.receive(&welcome); err != nil {
		return err
	}
	for _, s := range f.attach(l, &welcome) {
		s.end(fmt.Errorf("%w: node %s could not be reached", ErrMissed, h.opts.NodeName(f.node)))
	}
	var mu sync.Mutex // guards accepted
	var accepted []uint64
	accept := func(b *queue.Batch) {
		mu.Lock()
		defer mu.Unlock()
		accepted = append(accepted, b.First)
		l.due.raise()
	}
	l.startWriter(func() proto.Message {
		h.mu.Lock()
		r := f.next
		f.next = new(peerv1.FeedRequest)
		h.mu.Unlock()
		mu.Lock()
		defer mu.Unlock()
		r.Accepted, accepted = accepted, nil
		return r
	})
	for {
		var r peerv1.FeedResponse
		if err := l.receive(&r); err != nil {
			return err
		}
		for _, b := range r.Blocks {
			if err := f.deliver(b, accept, len(r.Blocks) == 1); err != nil {
				return err
			}
		}
		f.note(&r)
	}
}

// attach makes l the feed's link, with all filters and claims as its first frame. It returns the
// reliable subscribers that the node did not know of while it routed messages, possibly repeated.
func (f *feed) attach(l *link, w *peerv1.FeedWelcome) (missed []*Subscriber) {
	h := f.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	gap := f.down
	if w.Outlet != f.outlet {
		gap = gap || f.outlet != 0
		f.outlet, f.received, f.applied = w.Outlet, 0, 0
	}
	f.link, f.down, f.next = l, false, &peerv1.FeedRequest{Change: h.change}
	for x, space := range h.spaces {
		for filter, a := range space.audiences {
			f.next.Filters = append(f.next.Filters, encodeFilter(x, filter, false))
			for _, m := range a.members {
				if gap && !w.Starting && m.reliable && a.since > f.applied {
					missed = append(missed, m.subscriber)
				}
			}
		}
	}
	for _, list := range h.claims {
		f.next.Claims = append(f.next.Claims, list[len(list)-1].encode())
	}
	return missed
}

func encodeFilter(x Exchange, filter string, removed bool) *peerv1.FeedFilter {
	return &peerv1.FeedFilter{Vhost: []byte(x.VHost), Exchange: []byte(x.Name), Filter: []byte(filter), Removed: removed}
}

// deliver passes a block to this node's subscribers. Expiry then runs on this node's clock.
func (f *feed) deliver(b *peerv1.FeedBlock, accept func(*queue.Batch), inline bool) error {
	f.received = b.Number
	var r block.Record
	for at, now := 0, f.hub.opts.Clock.Now(); at < len(b.Records); {
		n, err := block.Parse(b.Records[at:], b.Tail, &r)
		if err != nil {
			return err
		}
		block.ShiftTimes(b.Records[at:], now-r.Arrived)
		at += n
	}
	p := &queue.Publication{Block: block.Block{Records: b.Records, Tail: b.Tail},
		Batch: &queue.Batch{First: b.Number, Complete: accept}, Inline: inline}
	p.Batch.Add()
	f.hub.mu.Lock()
	s := f.hub.spaces[Exchange{string(b.Vhost), string(b.Exchange)}]
	f.hub.mu.Unlock()
	if s == nil {
		confirm(p)
	} else {
		f.hub.dispatcher.publish(s, p)
	}
	return nil
}

// note records the node's answers to changes.
func (f *feed) note(r *peerv1.FeedResponse) {
	if r.Change == 0 && len(r.Evicted) == 0 {
		return
	}
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	f.applied = max(f.applied, r.Change)
	for _, stamp := range r.Evicting {
		f.evicting[stamp]++
	}
	for _, stamp := range r.Evicted {
		if f.evicting[stamp]--; f.evicting[stamp] <= 0 {
			delete(f.evicting, stamp)
		}
	}
	f.hub.moved.Wake()
}
