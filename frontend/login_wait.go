package frontend

import (
	"context"
	"io"
	"net/netip"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/internal/slots"
	"github.com/brokerd/brokerd/internal/tasks"
)

// address is invalid unless the client has an IP address.
func (c *Conn) address() netip.Addr {
	peer, _ := netip.ParseAddrPort(c.Peer.String())
	return peer.Addr()
}

// stepAside frees the place of a handshake that may wait for a hash, a provider or the throttle, so
// that other users can log in meanwhile. If crowded, its address has used up its share, and the
// handshake keeps its place. back takes the place again, even beyond the limit, and gives the
// client back the time that the node has taken.
func (c *Conn) stepAside() (back func(), crowded bool) {
	s, began := c.srv, time.Now()
	place := s.aside.TryTake(slots.Owner{Name: auth.Source(c.address())})
	if place != nil {
		s.addHandshakes(-1)
	}
	return func() {
		if place != nil {
			s.addHandshakes(1)
			place.Release()
		}
		c.excuse(time.Since(began))
	}, place == nil
}

// excuse extends the handshake by a time for which the client has waited for the node.
func (c *Conn) excuse(waited time.Duration) {
	c.excused += waited
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause == nil { // or else End has set a deadline
		c.SetReadDeadline(c.handshakeDeadline())
	}
}

// RestartHandshake gives the client the whole Options.HandshakeTimeout again if LikeRabbitMQ. It
// follows each step of a handshake after which RabbitMQ starts a new timer.
func (c *Conn) RestartHandshake() {
	if c.LikeRabbitMQ() {
		c.excuse(max(0, time.Since(c.born)-c.excused))
	}
}

// tookTurn follows the wait of a TLS handshake for a processor. It spares the node the work for a
// client that has left, because the retries of impatient clients would otherwise keep the line growing.
func (c *Conn) tookTurn(waited time.Duration) error {
	c.excuse(waited)
	if c.GaveUp() {
		return io.EOF
	}
	return nil
}

func (s *Server) addHandshakes(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handshakes += n
	s.shaken.Broadcast()
}

// handshakeDeadline returns when the client must have done its part of the handshake.
func (c *Conn) handshakeDeadline() time.Time { return c.born.Add(c.opts.HandshakeTimeout + c.excused) }

// GaveUp reports whether the client has left during a slow login, with nothing sent behind it.
func (c *Conn) GaveUp() bool {
	return c.excused >= time.Second && len(c.In.Unread()) == 0 && c.HungUp()
}

// untilEnd is a context that ends with a connection. It needs no goroutine.
type untilEnd struct {
	context.Context // never ends
	ending          <-chan struct{}
}

func (u untilEnd) Done() <-chan struct{} { return u.ending }

func (u untilEnd) Err() error {
	if tasks.Closed(u.ending) {
		return context.Canceled
	}
	return nil
}
