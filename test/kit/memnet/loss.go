package memnet

import (
	"net/netip"
	"slices"
	"syscall"
	"time"
)

// MaxSmall is the size in bytes of the largest write that passes during LoseLarge.
const MaxSmall = 1400

// loss is a period in which a route drops large packets.
type loss struct{ over bool }

func (l *loss) lasts() bool { return l != nil && !l.over }

// LoseLarge holds back each write of more than MaxSmall bytes between two hosts until Heal. As with
// TCP, what follows it on the same connection waits too, and the connection fails after the timeout
// of KeepAlive. Other connections go on.
func (n *Network) LoseLarge(a, b netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if r := n.route(a, b); r.loss == nil {
		r.loss = new(loss)
	}
}

// lose returns the loss that holds back a write of that size, or nil. The network's lock is held.
func (c *conn) lose(size int) *loss {
	l := c.route.loss
	if l == nil || size <= MaxSmall {
		return nil
	}
	if c.timeout > 0 {
		time.AfterFunc(c.timeout, c.abandon(l))
	}
	return l
}

// abandon returns a function that breaks the connection if l still holds back one of its writes.
func (c *conn) abandon(l *loss) func() {
	return func() {
		c.owner.net.mu.Lock()
		defer c.owner.net.mu.Unlock()
		held := slices.IndexFunc(c.out.packets, func(p packet) bool { return p.lost == l })
		if !l.lasts() || held < 0 {
			return
		}
		c.out.packets = c.out.packets[:held]
		c.end(syscall.ETIMEDOUT, syscall.ECONNRESET)
		c.out.end = syscall.ECONNRESET // also after a Close: the reader has not got everything
		c.wake()
	}
}
