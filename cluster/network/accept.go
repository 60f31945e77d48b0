package network

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"runtime/pprof"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	maxHandshakes     = 64   // in progress at once
	maxHandshakesFrom = 48   // from one address, so that it cannot lock out the others
	maxConns          = 4096 // after the handshake
	acceptPause       = 50 * time.Millisecond
)

// acceptAll accepts connections until the listener is closed.
func (n *Network) acceptAll() {
	pprof.SetGoroutineLabels(pprof.WithLabels(n.life, pprof.Labels("subsystem", "links")))
	for {
		raw, err := n.listener.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if n.limiter.allow("accept") {
				n.log.Error("cluster listener cannot accept", "error", err)
			}
			tasks.Sleep(n.life, acceptPause) // probably out of file descriptors
			continue
		}
		from := hostOf(raw.RemoteAddr())
		if !n.beginHandshake(from) {
			_ = raw.Close() // nothing was written
			if n.limiter.allow("busy " + from) {
				n.log.Warn("connection refused: too many cluster handshakes at once", "from", from, "limit", maxHandshakes, "limit_per_address", maxHandshakesFrom)
			}
			continue
		}
		n.running.Go(func() {
			defer n.endHandshake(from)
			n.serveHandshake(raw, from)
		})
	}
}

func hostOf(a net.Addr) string {
	if t, ok := a.(*net.TCPAddr); ok {
		return t.IP.String()
	}
	return a.String()
}

// beginHandshake reserves a handshake slot, and reports whether one was free.
func (n *Network) beginHandshake(from string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.handshakes >= maxHandshakes || n.handshakesFrom[from] >= maxHandshakesFrom {
		return false
	}
	n.handshakes++
	n.handshakesFrom[from]++
	return true
}

// endHandshake releases the slot.
func (n *Network) endHandshake(from string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.handshakes--
	if n.handshakesFrom[from]--; n.handshakesFrom[from] == 0 {
		delete(n.handshakesFrom, from)
	}
}

// serveHandshake authenticates an accepted connection and passes it to the handler for its kind.
func (n *Network) serveHandshake(raw net.Conn, from string) {
	ctx, cancel := context.WithTimeout(n.life, handshakeTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() }) // its error would be that of the handshake
	defer stop()
	c, k, err := n.identify(ctx, raw)
	if err == nil && !stop() {
		err = ctx.Err()
	}
	if err == nil && k != kindProbe {
		// The handler closes the connection.
		if err = n.deliver(c, k); err == nil {
			return
		}
	}
	closeRefused(raw)
	if c != nil {
		n.drop(c)
	}
	if err == nil || n.life.Err() != nil {
		return
	}
	level := slog.LevelWarn
	if errors.Is(err, io.EOF) || errors.Is(err, ErrNotReady) || errors.Is(err, ErrSelf) || n.withdrawn.Load() {
		level = slog.LevelDebug // a port scan, a starting node, or a node probing itself
	}
	if errors.Is(err, ErrContested) {
		level = slog.LevelDebug // it may be a quick restart; a proven second process has its own line
	}
	if n.limiter.allow("from " + from + level.String()) {
		n.log.Log(context.Background(), level, "cluster connection refused", "from", raw.RemoteAddr().String(), "error", err)
	}
}

// identify performs TLS and the handshake on an accepted connection.
func (n *Network) identify(ctx context.Context, raw net.Conn) (*conn, kind, error) {
	deadline, _ := ctx.Deadline()
	if err := errors.Join(tune(raw), raw.SetDeadline(deadline)); err != nil {
		return nil, 0, err
	}
	c, err := n.secureAccepted(ctx, raw)
	if err != nil {
		return nil, 0, handshakeError(err)
	}
	p, err := n.newHandshake(c)
	if err != nil {
		return nil, 0, err
	}
	id, k, err := p.accept(c, func(k kind) code {
		if !n.mayCampaign(p.theirs) {
			return codeNotReady
		}
		return n.admit(k)
	})
	if k != kindTool && (err == nil || errors.Is(err, ErrWrongNode) || errors.Is(err, ErrNotReady) || errors.Is(err, ErrBusy)) {
		n.callers.note(p.theirs, raw.RemoteAddr())
		n.recordHandshake(id, "")
		n.invitations.note(p.id, p.theirs)
	}
	if err != nil {
		return nil, 0, handshakeError(err)
	}
	if err := raw.SetDeadline(time.Time{}); err != nil {
		return nil, 0, err
	}
	e, err := n.established(c, raw, p, id, k)
	return e, k, err
}

// admit decides whether a connection of kind k can be accepted now.
func (n *Network) admit(k kind) code {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case len(n.conns) >= maxConns, n.barred(k):
		return codeBusy
	case k == kindProbe, k == kindGRPC, k == kindRaft && n.members[0] != nil, k == kindGroup, k == kindAppend, k == kindBeats, k == kindEcho, k == kindRelay,
		k == kindAppendAhead, k == kindAppendPacked,
		k == kindStream && n.onStream != nil, k == kindFeed && n.onFeed != nil, k == kindTool && n.onTool != nil && !n.insecure:
		return codeOK
	}
	return codeNotReady
}

// deliver passes a connection to the handler for its kind.
func (n *Network) deliver(c *conn, k kind) error {
	switch k {
	case kindGRPC:
		return n.grpcIn.deliver(c)
	case kindStream:
		n.serveConn(c, func(c *conn) { n.onStream(c.peer.Node, c) })
		return nil
	case kindFeed:
		n.serveConn(c, func(c *conn) { n.onFeed(c.peer.Node, c) })
		return nil
	case kindTool:
		n.serveConn(c, func(c *conn) { n.onTool(c) })
		return nil
	case kindBeats:
		n.serveConn(c, n.sendBeats)
		return nil
	case kindEcho:
		n.serveConn(c, returnEchoes)
		return nil
	case kindRelay:
		n.serveConn(c, n.relay)
		return nil
	}
	group := uint64(0)
	if k != kindRaft {
		var err error
		if group, err = readPreamble(c); err != nil {
			return handshakeError(err)
		}
	}
	n.mu.Lock()
	m := n.members[group]
	n.mu.Unlock()
	if m == nil {
		return ErrNotReady // the group has no transport here
	}
	if k == kindAppend || k == kindAppendPacked {
		n.serveConn(c, func(c *conn) { m.stream.serveAppends(c, k) })
		return nil
	}
	if k == kindAppendAhead {
		n.serveConn(c, m.stream.serveAppendsAhead)
		return nil
	}
	// Raft owns the serving goroutine, whose last action is to close the connection.
	n.running.Add(1)
	c.onClose = n.running.Done
	if err := m.stream.in.deliver(c); err != nil {
		c.onClose = nil
		n.running.Done()
		return err
	}
	return nil
}

// serveConn gives an accepted connection to fn on a new goroutine, and closes it when fn returns.
func (n *Network) serveConn(c *conn, fn func(*conn)) {
	n.running.Go(func() {
		defer c.Close()
		fn(c)
	})
}

// readPreamble reads the number with which some kinds of connection begin.
func readPreamble(c *conn) (uint64, error) {
	var b [8]byte
	err := readFullWithin(c, b[:], handshakeTimeout)
	return binary.BigEndian.Uint64(b[:]), err
}

// connQueue passes accepted connections to one consumer.
type connQueue struct {
	conns chan *conn
	done  chan struct{} // closed when the consumer stops
}

func newConnQueue() *connQueue {
	return &connQueue{conns: make(chan *conn), done: make(chan struct{})}
}

// deliver blocks until the consumer takes c. It returns ErrNotReady if the consumer has stopped.
func (h *connQueue) deliver(c *conn) error {
	select {
	case h.conns <- c:
		return nil
	case <-h.done:
		return ErrNotReady
	}
}

// take waits for a connection. It returns net.ErrClosed once done is closed.
func (h *connQueue) take() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.done:
		return nil, net.ErrClosed
	}
}
