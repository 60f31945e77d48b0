package network

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
)

// The failure detector has one direct connection to each watched node, which carries only that
// node's heartbeats (beats). They never wait for a disk or for other traffic.
//
// The watcher first sends the period that it wants, as uint64 nanoseconds. Each beat is a line: a
// report in JSON, or empty if the report is unchanged. A release without the detector refuses the
// connection with ErrNotReady. Such a node is never silent and takes no part in relaying.

// DefaultFailureTimeout is the default of Options.FailureTimeout.
const DefaultFailureTimeout = 1500 * time.Millisecond

const (
	beatsPerTimeout = 3
	minBeatPeriod   = 10 * time.Millisecond
	maxReport       = bookNodes * 2 * maxID // bytes
	// refusedPause is the delay before redialing a node that refused, unless it connects first.
	refusedPause = time.Minute
)

// report says, for each node that the sender watches, whether it is heard there.
type report map[string]bool

// detector is the state of the failure detector.
type detector struct {
	mu       sync.Mutex // never held during I/O
	nodes    map[string]*watched
	watchers map[string]int  // connections for this node's beats, by the node that takes them
	changed  tasks.Broadcast // closed at the next change; nil if no goroutine waits
}

// watched is what the detector knows of one node.
type watched struct {
	node   string
	cancel context.CancelFunc
	called chan struct{} // capacity 1: the node has connected to this one

	// The rest is guarded by detector.mu.
	address string // where its beats come from; "" while none do
	report  report // its latest; nil while address is ""
	silent  bool   // see Network.Silent
	choked  bool   // see echo.go
	pulse   Pulse
	route   *route // never nil
	// closedSince is when its port began to refuse or ignore connections, or zero; see oneway.go.
	closedSince time.Time
	// answered is the process that has last answered a dial; see callback.go.
	answered [runSize]byte
}

// heard reports whether the node's beats arrive over a link that carries data too.
func (w *watched) heard() bool { return w.address != "" && !w.choked }

// update calls edit under the lock, and wakes all waiters if it returns true.
func (d *detector) update(edit func() bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if edit() {
		d.changed.Wake()
	}
}

// alive records a successful handshake with a node, by any route. called is true if the node
// dialed.
func (d *detector) alive(node string, called bool) {
	d.update(func() (wasSilent bool) {
		w := d.nodes[node]
		if w == nil {
			return false
		}
		if called && len(w.called) == 0 {
			w.called <- struct{}{}
		}
		wasSilent, w.silent = w.silent, false
		return wasSilent
	})
}

func (d *detector) report() report {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := report{}
	for node, w := range d.nodes {
		r[node] = w.heard()
	}
	return r
}

// address returns where the beats of a node come from, "" unless it is heard.
func (d *detector) address(node string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if w := d.nodes[node]; w != nil && w.heard() {
		return w.address
	}
	return ""
}

// FailureTimeout returns Options.FailureTimeout, or its default.
func (n *Network) FailureTimeout() time.Duration { return n.options.FailureTimeout }

// Silent reports whether the beats of a watched node have stopped for the failure timeout, and no
// handshake with it has succeeded since: it hangs or is cut off. A node whose process ends is not
// silent, because its connections are closed. One behind a choked link is, unless it has a relay.
func (n *Network) Silent(node string) bool {
	n.detector.mu.Lock()
	defer n.detector.mu.Unlock()
	w := n.detector.nodes[node]
	return w != nil && (w.silent || (w.choked && w.route.via == ""))
}

// Heard reports whether a watched node's beats arrive, here or at its relay. A node sends them from
// early in its start.
func (n *Network) Heard(node string) bool {
	n.detector.mu.Lock()
	defer n.detector.mu.Unlock()
	w := n.detector.nodes[node]
	return w != nil && (w.address != "" || w.route.via != "")
}

// Changed returns a channel that is closed when the answer of Silent or Relays may have changed.
func (n *Network) Changed() <-chan struct{} {
	d := &n.detector
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.changed.Next()
}

// Watch sets the nodes that the failure detector watches. It ignores this node's own id.
func (n *Network) Watch(nodes []string) {
	if added := n.setWatched(nodes); added {
		n.endCampaigns()
	}
}

func (n *Network) setWatched(nodes []string) (added bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return false
	}
	d := &n.detector
	d.update(func() (changed bool) {
		for node, w := range d.nodes {
			if !slices.Contains(nodes, node) {
				w.cancel()
				delete(d.nodes, node)
				changed = true
			}
		}
		for _, node := range nodes {
			if node == n.options.Node || d.nodes[node] != nil {
				continue
			}
			ctx, cancel := context.WithCancel(n.life)
			w := &watched{node: node, cancel: cancel, called: make(chan struct{}, 1), route: newRoute("")}
			d.nodes[node] = w
			added = true
			n.running.Go(func() { n.listen(ctx, w) })
			n.running.Go(func() { n.steer(ctx, w) })
		}
		return changed
	})
	return added
}

// listen receives the beats of a node, and reconnects when they stop, until ctx ends.
func (n *Network) listen(ctx context.Context, w *watched) {
	for ctx.Err() == nil {
		pause := time.After(n.options.FailureTimeout / beatsPerTimeout)
		c, err := n.dialVia(ctx, w.node, kindBeats, "")
		n.detector.noteDial(w, err)
		switch {
		case err == nil:
			err = n.receiveBeats(ctx, w, c)
			n.detector.update(func() bool {
				if w.address, w.report, w.silent = "", nil, os.IsTimeout(err); w.silent {
					w.pulse = PulseMissing
				} else if w.pulse == PulseNormal {
					w.pulse = PulseClosed
				}
				return true
			})
		case vacant(err):
			n.detector.update(func() (changed bool) {
				changed, w.pulse = w.pulse != PulseEnded, PulseEnded
				w.choked = false
				return changed
			})
		case errors.Is(err, ErrNotReady):
			pause = time.After(refusedPause)
		}
		select {
		case <-pause:
		case <-w.called:
		case <-ctx.Done():
		}
	}
}

// receiveBeats reads beats from c until they stop, and closes it. Meanwhile it gauges the link.
func (n *Network) receiveBeats(ctx context.Context, w *watched, c *conn) error {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.kill() })() // the read fails then
	timeout := n.options.FailureTimeout
	if _, err := c.Write(binary.BigEndian.AppendUint64(nil, uint64(timeout/beatsPerTimeout))); err != nil {
		return err
	}
	var gauging sync.WaitGroup
	defer gauging.Wait()
	beating, stop := context.WithCancel(ctx)
	defer stop()
	gauging.Go(func() { n.gauge(beating, w) })
	lines := bufio.NewScanner(beatReader{direct(c), timeout})
	lines.Buffer(nil, maxReport)
	for lines.Scan() {
		if len(lines.Bytes()) == 0 {
			continue
		}
		var r report
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			return err
		}
		n.detector.update(func() bool {
			w.address, w.report, w.pulse = c.RemoteAddr().String(), r, PulseNormal
			return true
		})
	}
	return lines.Err()
}

// beatReader fails a read that has waited for the timeout.
type beatReader struct {
	conn    net.Conn
	timeout time.Duration
}

// Read waits the last third of the timeout in short steps. A step that ends late shows that this
// process was paused or is short of CPU time, which may hold for the sender as well. Such a step
// begins the last third again, up to a bound.
func (r beatReader) Read(b []byte) (n int, err error) {
	const steps, maxSteps = 5, 25
	step := r.timeout / beatsPerTimeout / steps
	wait := r.timeout - steps*step
	for taken, left := 0, steps; left >= 0 && taken <= maxSteps; taken, left, wait = taken+1, left-1, step {
		deadline := time.Now().Add(wait)
		if n, err = readBy(r.conn, b, deadline); n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		if time.Since(deadline) > step {
			left = steps
		}
	}
	return n, err
}

// sendBeats serves a node that watches this one. A changed report is sent at once.
func (n *Network) sendBeats(c *conn) {
	period, err := readPreamble(c)
	if err != nil {
		return
	}
	defer n.detector.noteWatcher(c.peer.Node)()
	tick := clock.NewTicker(min(max(time.Duration(period), minBeatPeriod), time.Minute))
	defer tick.Stop()
	out := direct(c)
	for sent := report(nil); err == nil; {
		changed := n.Changed()
		if r := n.detector.report(); sent == nil || !maps.Equal(r, sent) {
			sent, err = r, json.NewEncoder(out).Encode(r)
			continue
		}
		select {
		case <-tick.C():
			_, err = io.WriteString(out, "\n")
		case <-changed:
		case <-n.life.Done():
			return
		}
	}
}
