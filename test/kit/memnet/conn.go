package memnet

import (
	"bytes"
	"io"
	"math"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// Window is how many bytes can be written to a connection before the other end must read.
const Window = 1 << 20

// Unbound lets a connection of this package take any write at once. That is for clients that hold a
// sync.Mutex while they write. It ignores other connections.
func Unbound(nc net.Conn) net.Conn {
	if c, ok := nc.(*conn); ok {
		c.owner.net.mu.Lock()
		defer c.owner.net.mu.Unlock()
		c.out.window = math.MaxInt
	}
	return nc
}

// path is what both ends of a connection have in common.
type path struct {
	route   *route
	latency time.Duration
	timeout time.Duration // see Network.KeepAlive
}

// conn is one end of a connection.
type conn struct {
	path
	owner         *Process
	in, out       *pipe
	local, remote net.Addr
	writing       tasks.Mutex // keeps concurrent writes whole
	err           error       // of all calls, once this end is closed or broken
}

// pipe is one direction of a connection.
type pipe struct {
	packets        []packet
	size           int       // bytes in packets
	window         int       // limit of size
	end            error     // follows the packets; nil while the writer's end is open
	endDue         time.Time // when end arrives
	reader, writer waiter
}

type packet struct {
	data []byte
	due  time.Time
	lost *loss // what has kept it from arriving, or nil
}

func newPipe(mu *sync.Mutex) *pipe {
	p := &pipe{window: Window}
	p.reader.L, p.writer.L = mu, mu
	return p
}

func (p *pipe) drop() { p.packets, p.size = nil, 0 }

// waiter is where the readers or the writers of a pipe wait.
type waiter struct {
	sync.Cond
	deadline time.Time
	timer    *time.Timer
	alarm    time.Time // when timer fires; zero if it does not
}

// wakeAt wakes the goroutines at t or earlier. It ignores a time that is not in the future.
func (w *waiter) wakeAt(t time.Time) {
	if reached(t) || !w.alarm.IsZero() && !t.Before(w.alarm) {
		return
	}
	if w.alarm = t; w.timer != nil {
		w.timer.Reset(time.Until(t))
		return
	}
	w.timer = time.AfterFunc(time.Until(t), func() {
		w.L.Lock()
		defer w.L.Unlock()
		w.alarm = time.Time{}
		w.Broadcast()
	})
}

// wait blocks until something has changed, but not beyond next or the deadline.
func (w *waiter) wait(next time.Time) {
	w.wakeAt(next)
	w.wakeAt(w.deadline)
	w.Wait()
}

func (w *waiter) expired() bool { return !w.deadline.IsZero() && reached(w.deadline) }

func (w *waiter) setDeadline(t time.Time) {
	w.L.Lock()
	defer w.L.Unlock()
	if w.deadline = t; w.expired() {
		w.Broadcast()
	}
	w.wakeAt(t)
}

func reached(t time.Time) bool { return !time.Now().Before(t) }

func (p path) due() time.Time             { return time.Now().Add(p.latency + p.route.delay) }
func (p path) arrived(due time.Time) bool { return p.route.healed == nil && reached(due) }

func (c *conn) Read(b []byte) (n int, err error) {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	for p := c.in; ; {
		if err := c.check("read", &p.reader); err != nil {
			return 0, err
		}
		for n < len(b) && len(p.packets) > 0 && c.arrived(p.packets[0].due) && !p.packets[0].lost.lasts() {
			first := &p.packets[0]
			copied := copy(b[n:], first.data)
			if n, first.data = n+copied, first.data[copied:]; len(first.data) == 0 {
				first.data, p.packets = nil, p.packets[1:]
			}
		}
		switch {
		case n > 0 || len(b) == 0:
			p.size -= n
			p.writer.Broadcast()
			return n, nil
		case len(p.packets) > 0:
			p.reader.wait(p.packets[0].due)
		case p.end == nil || !c.arrived(p.endDue):
			p.reader.wait(p.endDue)
		case p.end == io.EOF:
			return 0, io.EOF
		default:
			return 0, opError("read", c.remote, p.end)
		}
	}
}

func (c *conn) Write(b []byte) (n int, err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	for p := c.out; ; p.writer.wait(c.in.endDue) {
		if err := c.check("write", &p.writer); err != nil {
			return n, err
		}
		// As with TCP, the first write to a closed peer succeeds: only that provokes the reset.
		if c.in.end != nil && c.arrived(c.in.endDue) && (p.size > 0 || c.in.end != io.EOF) {
			return n, opError("write", c.remote, syscall.EPIPE)
		}
		if fits := min(len(b)-n, p.window-p.size); fits > 0 {
			p.packets = append(p.packets, packet{bytes.Clone(b[n : n+fits]), c.due(), c.lose(fits)})
			p.size, n = p.size+fits, n+fits
			c.route.bytes += fits
			p.reader.wakeAt(p.packets[0].due)
		}
		if n == len(b) {
			return n, nil
		}
	}
}

// check returns the error that ends a call whatever the other end does.
func (c *conn) check(op string, w *waiter) error {
	switch {
	case c.err != nil:
		return opError(op, c.remote, c.err)
	case w.expired():
		return opError(op, c.remote, os.ErrDeadlineExceeded)
	}
	return nil
}

func (c *conn) Close() error {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	if c.err == net.ErrClosed {
		return opError("close", c.remote, c.err)
	}
	c.end(net.ErrClosed, io.EOF)
	c.err = net.ErrClosed
	return nil
}

// end fails the calls at this end with here. The other end reads there after what was written.
func (c *conn) end(here, there error) {
	if c.err == nil {
		c.err, c.out.end, c.out.endDue = here, there, c.due()
		c.in.packets = nil
		delete(c.owner.net.conns, c)
		c.wake()
	}
}

// wake makes the goroutines at both ends look again.
func (c *conn) wake() {
	for _, p := range [...]*pipe{c.in, c.out} {
		p.reader.Broadcast()
		p.writer.Broadcast()
	}
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetDeadline(t time.Time) error {
	c.in.reader.setDeadline(t)
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.reader.setDeadline(t)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.writer.setDeadline(t)
	return nil
}
