package network

import (
	"errors"
	"net"
	"slices"
	"time"
)

// A firewall in front of a node's port lets that node's own connections pass. The failure detector can
// tell this from a stopped node at both ends. Only diagnoses use that.

// noteDial records whether the port of w has taken a connection. That of a paused process does.
func (d *detector) noteDial(w *watched, err error) {
	op, ok := errors.AsType[*net.OpError](err)
	closed := ok && op.Op == "dial" && !errors.As(err, new(*net.DNSError))
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case !closed:
		w.closedSince = time.Time{}
	case w.closedSince.IsZero():
		w.closedSince = time.Now()
	}
}

// noteWatcher counts a connection on which a node takes this one's beats, until end is called.
func (d *detector) noteWatcher(node string) (end func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.watchers == nil {
		d.watchers = make(map[string]int)
	}
	d.watchers[node]++
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.watchers[node]--
		if d.watchers[node] == 0 {
			delete(d.watchers, node)
		}
	}
}

// OnlyCalls reports whether a node reaches this one, although its own port takes no connections from here.
// It waits until the connections of a lost machine would have timed out.
func (n *Network) OnlyCalls(node string) bool {
	d := &n.detector
	d.mu.Lock()
	defer d.mu.Unlock()
	w := d.nodes[node]
	return w != nil && d.watchers[node] > 0 && !w.closedSince.IsZero() && time.Since(w.closedSince) > userTimeout+time.Second
}

// UnheardBy returns the nodes that this one reaches, if all of them say that they do not reach this one.
func (n *Network) UnheardBy() (nodes []string) {
	d := &n.detector
	d.mu.Lock()
	defer d.mu.Unlock()
	for node, w := range d.nodes {
		hears, watches := w.report[n.options.Node]
		switch {
		case hears:
			return nil
		case watches && w.heard() && d.watchers[node] == 0:
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}
