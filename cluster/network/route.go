package network

import (
	"context"
	"slices"
	"time"
)

// steadyTimeouts is the number of failure timeouts for which a direct link must work before it
// replaces a relay. Each route change closes connections, so a flapping link must not cause many.
const steadyTimeouts = 6

// route is how connections to a node are made. It is immutable.
type route struct {
	via    string          // the node that relays them; "" for none
	ctx    context.Context // ends when another route replaces this one
	cancel context.CancelFunc
	since  time.Time // when it replaced another route; zero for the first
}

func newRoute(via string) *route {
	r := &route{via: via}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// route returns the current route to a node. Unwatched nodes are dialed directly.
func (d *detector) route(node string) *route {
	d.mu.Lock()
	defer d.mu.Unlock()
	if w := d.nodes[node]; w != nil {
		return w.route
	}
	return newRoute("")
}

// paths reports whether beats pass between self and w in both directions. It also returns the
// nodes for which that holds and which receive the beats of w.
func (d *detector) paths(self string, w *watched) (direct bool, relays []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	linked := func(w *watched) bool {
		hears, watches := w.report[self]
		return w.heard() && (hears || !watches)
	}
	for node, third := range d.nodes {
		if third != w && linked(third) && third.report[w.node] {
			relays = append(relays, node)
		}
	}
	return linked(w), relays
}

// Relays maps each node that is reachable only through a relay to that relay.
func (n *Network) Relays() map[string]string {
	n.detector.mu.Lock()
	defer n.detector.mu.Unlock()
	relays := map[string]string{}
	for node, w := range n.detector.nodes {
		if w.route.via != "" {
			relays[node] = w.route.via
		}
	}
	return relays
}

// Rerouted returns when the route to a node last changed, which ended its connections, or the zero
// time.
func (n *Network) Rerouted(node string) time.Time { return n.detector.route(node).since }

// steer chooses the route to a node until ctx ends. It sleeps while the direct link works.
func (n *Network) steer(ctx context.Context, w *watched) {
	var broken time.Time // when the direct link was last seen not to work
	for via := ""; ctx.Err() == nil; {
		changed := n.Changed()
		direct, relays := n.detector.paths(n.options.Node, w)
		if !direct {
			broken = time.Now()
		}
		next := ""
		switch {
		case slices.Contains(relays, via) && time.Since(broken) < steadyTimeouts*n.options.FailureTimeout:
			if next = via; n.Silent(w.node) { // the direct link was back for a moment
				n.answers(ctx, w, via, n.options.FailureTimeout)
			}
		case !direct:
			next = n.findRelay(ctx, w, relays)
		}
		if next != via && ctx.Err() == nil {
			via = next
			n.reroute(w, via)
		}
		var again <-chan time.Time
		if via != "" || !direct && len(relays) > 0 {
			again = time.After(n.options.FailureTimeout / beatsPerTimeout)
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
		}
	}
}

// findRelay returns a relay through which w answers while it does not answer directly, "" for none.
// The reports alone do not prove that: nodes notice a hang, and its end, at different times.
func (n *Network) findRelay(ctx context.Context, w *watched, relays []string) string {
	for _, via := range relays {
		began := time.Now()
		if !n.answers(ctx, w, via, n.options.DialTimeout) {
			continue
		}
		if n.answers(ctx, w, "", max(time.Since(began), n.options.FailureTimeout/beatsPerTimeout)) {
			break
		}
		if direct, _ := n.detector.paths(n.options.Node, w); !direct {
			return via
		}
	}
	return ""
}

// answers reports whether a handshake with w succeeds by that route. One that does ends its
// silence.
func (n *Network) answers(ctx context.Context, w *watched, via string, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c, err := n.dialVia(ctx, w.node, kindProbe, via)
	return err == nil && c.Close() == nil
}

// reroute replaces the route to a node. It ends the dials and the connections of the old route, so
// that their users reconnect at once.
func (n *Network) reroute(w *watched, via string) {
	next := newRoute(via)
	next.since = time.Now()
	n.detector.update(func() bool {
		w.route.cancel()
		w.route = next
		return true
	})
	n.killIf(func(c *conn) bool { return c.peer.Node == w.node && c.route != nil && c.route != next })
	n.moved(w.node)
	node, _ := n.book.identity(w.node)
	if via == "" {
		n.log.Info("traffic to a node is no longer relayed", "node", node.label())
		return
	}
	relay, _ := n.book.identity(via)
	n.log.Warn("the link to a node is cut, another node relays its traffic", "node", node.label(), "via", relay.label())
}
