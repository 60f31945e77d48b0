package handshake

import (
	"context"
	"crypto/tls"
	"net"
	"runtime"
	"sync/atomic"
	"time"
)

// computing has an element for each turn in the process. Handshakes get a third of the processors,
// because password hashes may take half (meta.ParallelHashes).
var computing = make(chan struct{}, (runtime.GOMAXPROCS(0)+2)/3)

// others counts the calls of MakeWay that have not ended.
var others atomic.Int32

// maxRest bounds the rest after a turn, which is timed by the wall clock and may include a stall.
const maxRest = 20 * time.Millisecond

// MakeWay halves the share of handshakes until end is called: each turn is followed by a rest as long
// as itself. Password hashes call it. With two or four processors, both together would take them all.
// Handshakes do not simply wait for hashes, which take a hundred times as long.
func MakeWay() (end func()) {
	others.Add(1)
	return func() { others.Add(-1) }
}

// Line is where handshakes wait, in the order of their arrival.
type Line struct {
	front chan struct{} // an element for each that has a turn, or competes with other lines for one
}

// NewLine returns an empty line.
func NewLine() *Line { return &Line{front: make(chan struct{}, cap(computing))} }

// Await waits for the turn of a connection that is a Waiter. Call it from
// tls.Config.GetConfigForClient.
func (l *Line) Await(hello *tls.ClientHelloInfo) error {
	if w, ok := hello.Conn.(Waiter); ok {
		return w.AwaitTurn(hello.Context(), l)
	}
	return nil
}

// Waiter is a connection below TLS that has a Turn. It ends that before it reads or writes, and when
// the handshake fails.
type Waiter interface {
	// AwaitTurn takes the turn. An error ends the handshake.
	AwaitTurn(context.Context, *Line) error
}

// Turn is the right of one handshake to compute. The zero value is not taken.
type Turn struct {
	line  atomic.Pointer[Line]
	began time.Time // set before line
}

// Take waits in l. It returns false if cancel is closed first.
func (t *Turn) Take(l *Line, cancel <-chan struct{}) bool {
	select {
	case l.front <- struct{}{}:
	case <-cancel:
		return false
	}
	select {
	case computing <- struct{}{}:
		t.began = time.Now()
		t.line.Store(l)
		return true
	case <-cancel:
		<-l.front
		return false
	}
}

// End passes the turn on, if it is taken.
func (t *Turn) End() {
	if t.line.Load() == nil { // every read and write comes here
		return
	}
	l := t.line.Swap(nil)
	if l == nil {
		return
	}
	if rest := min(time.Since(t.began), maxRest); rest > 0 && others.Load() > 0 {
		time.AfterFunc(rest, l.pass)
		return
	}
	l.pass()
}

// pass lets the next handshake compute.
func (l *Line) pass() {
	<-computing
	<-l.front
}

// InTurns makes c a Waiter, for servers that run the handshake themselves. timeout is that of the
// server for a handshake. It starts anew with the turn, because the wait is not the client's fault.
func InTurns(c net.Conn, timeout time.Duration) net.Conn { return &conn{Conn: c, timeout: timeout} }

type conn struct {
	net.Conn
	turn    Turn
	timeout time.Duration
}

func (c *conn) AwaitTurn(ctx context.Context, l *Line) error {
	if !c.turn.Take(l, ctx.Done()) {
		return ctx.Err()
	}
	return c.SetDeadline(time.Now().Add(c.timeout))
}

func (c *conn) Read(b []byte) (int, error) {
	c.turn.End()
	return c.Conn.Read(b)
}

func (c *conn) Write(b []byte) (int, error) {
	c.turn.End()
	return c.Conn.Write(b)
}

func (c *conn) Close() error {
	c.turn.End()
	return c.Conn.Close()
}

// Listener passes the connections of another one through InTurns.
type Listener struct {
	net.Listener
	Timeout time.Duration
}

// Accept implements net.Listener.
func (l Listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return InTurns(c, l.Timeout), nil
}
