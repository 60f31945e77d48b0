package frontend

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/clock"
)

// A message must be complete in memory before a queue can write it to disk. To bound that memory,
// the node reads only as many large bodies at a time as fit in Options.ArrivingBytes. The others
// wait in their sockets.

const (
	// largeArrival is the size in bytes from which a body needs admission.
	largeArrival = 1 << 20
	// arrivalPatience bounds the wait for admission. After that only the memory alarm protects the
	// node.
	arrivalPatience = 30 * time.Second
	// arrivalPause is the silence after which a client's body no longer delays others.
	arrivalPause = time.Second
)

// bodyAdmission tracks the large bodies that are being received.
type bodyAdmission struct {
	limit int64 // bytes

	mu   sync.Mutex
	open map[*admittedBody]struct{}
	left chan struct{} // closed when a body leaves; nil while no connection waits
}

// admittedBody is a large body that is being received.
type admittedBody struct {
	c     *Conn
	size  int64
	begun atomic.Bool // its memory is allocated
}

// enter admits a body of c, or returns a channel to wait on. Other bodies of c do not count,
// because they cannot progress while its reader waits.
func (l *bodyAdmission) enter(c *Conn, size int64) (a *admittedBody, left <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	others := int64(0)
	active := clock.Steady(time.Now()) - int64(arrivalPause)
	for o := range l.open {
		if o.c != c && o.begun.Load() && o.c.lastRead.Load() > active {
			others += o.size
		}
	}
	if others > 0 && others+size > l.limit {
		if l.left == nil {
			l.left = make(chan struct{})
		}
		return nil, l.left
	}
	return l.add(c, size), nil
}

// add notes a body. mu is held.
func (l *bodyAdmission) add(c *Conn, size int64) *admittedBody {
	if l.open == nil {
		l.open = make(map[*admittedBody]struct{})
	}
	a := &admittedBody{c: c, size: size}
	l.open[a] = struct{}{}
	return a
}

func (l *bodyAdmission) leave(a *admittedBody) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.open, a)
	if l.left != nil {
		close(l.left)
		l.left = nil
	}
}

// admit blocks until a body of the given size may be read. The error is ErrEnding.
func (p *Publisher) admit(size int64, properties []byte) error {
	for {
		// The body of an admitted frame is in memory already.
		if err := p.awaitPiles(properties); err != nil || size < largeArrival || p.c.arriving != nil {
			return err
		}
		a := p.c.admitBody(size, p.suspend)
		if p.pileAhead(properties).low == nil { // the bodies before it may have made one
			p.admitted = a
			return nil
		}
		p.c.srv.bodies.leave(a)
	}
}

// AdmitFrame blocks until a protocol that buffers whole frames may read one of about size bytes.
// Further calls have no effect until ReleaseFrame. During an alarm it admits nothing and stops the
// reader, but an admitted frame is read to its end, since only that frees its memory.
func (c *Conn) AdmitFrame(size int64) {
	if c.arriving != nil {
		return
	}
	c.client.Flush()
	c.arriving = c.admitBody(size, c.Suspend)
	if c.arriving.begun.Store(true); c.Alarmed() {
		c.ReleaseFrame()
		c.StopForAlarm()
	}
}

// ReleaseFrame ends the admission, if any, when the frame is handled or the connection ends.
func (c *Conn) ReleaseFrame() {
	if c.arriving != nil {
		c.srv.bodies.leave(c.arriving)
		c.arriving = nil
	}
}

// admitBody waits for admission. suspend must call Suspend.
func (c *Conn) admitBody(size int64, suspend func()) *admittedBody {
	l := &c.srv.bodies
	a, left := l.enter(c, size)
	if a == nil {
		suspend()
		defer c.Resume()
	}
	for deadline := time.Now().Add(arrivalPatience); a == nil; a, left = l.enter(c, size) {
		again := time.NewTimer(arrivalPause / 4) // another client may have paused by then
		select {
		case <-left:
		case <-again.C:
		case <-c.interrupt:
		}
		again.Stop()
		if c.Interrupted() || time.Now().After(deadline) {
			l.mu.Lock()
			a = l.add(c, size)
			l.mu.Unlock()
			break
		}
	}
	return a
}
