package frontend

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/clock"
)

// A large message is in memory before any queue can write it to disk. So that many clients who send large ones at a time do not need more
// than the node has, only as many are read at a time as have room when they are complete; the others wait in their sockets.

const (
	// largeArrival is the size in bytes from which bodies count.
	largeArrival = 1 << 20
	// arrivalPatience bounds the wait for others. What they hold on to for longer is a matter of the memory alarm.
	arrivalPatience = 30 * time.Second
	// arrivalPause is the time without a byte after which a client is not waited for.
	arrivalPause = time.Second
)

// bodyAdmission are the large bodies that are being received.
type bodyAdmission struct {
	limit int64 // bytes

	mu   sync.Mutex
	open map[*admittedBody]struct{}
	left chan struct{} // closed when one is complete or given up; nil while no connection waits
}

// admittedBody is one of them.
type admittedBody struct {
	c     *Conn
	size  int64
	begun atomic.Bool // there is memory for it
}

// enter notes a body of c, unless it has to wait for those of others. Those of the same connection cannot go on before it does.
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

// admit returns when the body that a header has announced may be read.
func (p *Publisher) admit(size int64) {
	l := &p.c.srv.bodies
	a, left := l.enter(p.c, size)
	if a == nil {
		p.suspend()
		defer p.c.Resume()
	}
	for deadline := time.Now().Add(arrivalPatience); a == nil; a, left = l.enter(p.c, size) {
		again := time.NewTimer(arrivalPause / 4) // another client may have paused by then
		select {
		case <-left:
		case <-again.C:
		case <-p.c.interrupt:
		}
		again.Stop()
		if p.c.Interrupted() || time.Now().After(deadline) {
			l.mu.Lock()
			a = l.add(p.c, size)
			l.mu.Unlock()
			break
		}
	}
	p.admitted = a
}
