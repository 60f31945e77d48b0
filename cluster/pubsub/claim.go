package pubsub

import (
	"errors"
	"slices"
	"time"

	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

var (
	// ErrTakenOver means that a later connection has claimed the same client id.
	ErrTakenOver = errors.New("another connection has taken over the client id")
	// ErrCancelled means that the caller gave up waiting for the other nodes.
	ErrCancelled = errors.New("cancelled")
)

// releaseWait bounds how long a claim waits for the release of those that it has evicted.
const releaseWait = 5 * time.Second

type clientID struct{ vhost, name string }

// Claim is a connection's exclusive right to a client id. Hub.mu guards it.
type Claim struct {
	hub        *Hub
	id         clientID
	stamp      uint64
	cleanStart bool
	evicted    bool
	evict      func(cleanStart bool) // nil until the claim is granted
	released   []func()              // called by Release, under Hub.mu
}

// Claim takes a client id from its holder on any reachable node, and waits until that has released
// it. When a later claim does the same to this one, evict is called once with its cleanStart, on a
// new goroutine.
func (h *Hub) Claim(vhost, client string, cleanStart bool, evict func(cleanStart bool), cancel <-chan struct{}) (*Claim, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock = max(h.clock+1, uint64(h.opts.Clock.Time().UnixNano()))
	c := &Claim{hub: h, id: clientID{vhost, client}, stamp: h.clock, cleanStart: cleanStart}
	h.evictBefore(c.id, c.stamp, h.opts.Node, cleanStart)
	h.claims[c.id] = append(h.claims[c.id], c)
	change := h.announce(func(r *peerv1.FeedRequest) { r.Claims = append(r.Claims, c.encode()) })
	switch {
	case !h.awaitChange(change, cancel) || !c.awaitAlone(cancel):
		c.release()
		return nil, ErrCancelled
	case c.evicted:
		c.release()
		return nil, ErrTakenOver
	}
	c.evict = evict
	return c, nil
}

// Stamp orders the claims on one client id. It is about the time of the claim in Unix nanoseconds.
func (c *Claim) Stamp() uint64 { return c.stamp }

func (c *Claim) encode() *peerv1.FeedClaim {
	return &peerv1.FeedClaim{Vhost: []byte(c.id.vhost), Client: []byte(c.id.name), Stamp: c.stamp, CleanStart: c.cleanStart}
}

// alone reports whether all claims that c has evicted are released.
func (c *Claim) alone() bool {
	for _, f := range c.hub.feeds {
		if f.evicting[c.stamp] > 0 {
			return false
		}
	}
	return c.hub.claims[c.id][0] == c
}

func (c *Claim) awaitAlone(cancel <-chan struct{}) bool {
	if c.alone() {
		return true
	}
	h, late := c.hub, false
	defer time.AfterFunc(releaseWait, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		late = true
		h.moved.Wake()
	}).Stop()
	return h.await(cancel, func() bool { return late || c.alone() })
}

// evictBefore evicts and returns this node's claims on id that precede a claim of node. mu is held.
func (h *Hub) evictBefore(id clientID, stamp uint64, node string, cleanStart bool) []*Claim {
	h.clock = max(h.clock, stamp)
	list := h.claims[id]
	for i, c := range list {
		if c.stamp > stamp || c.stamp == stamp && h.opts.Node > node {
			return list[:i]
		}
		if !c.evicted && c.evict != nil {
			go c.evict(cleanStart)
		}
		c.evicted = true
	}
	return list
}

// Release gives up the client id. Further calls do nothing.
func (c *Claim) Release() {
	c.hub.mu.Lock()
	defer c.hub.mu.Unlock()
	c.release()
}

func (c *Claim) release() {
	h := c.hub
	if rest := slices.DeleteFunc(h.claims[c.id], func(o *Claim) bool { return o == c }); len(rest) > 0 {
		h.claims[c.id] = rest
		h.moved.Wake()
	} else {
		delete(h.claims, c.id)
	}
	for _, f := range c.released {
		f()
	}
	c.released = nil
}
