package socket

import (
	"io"
	"runtime"
	"sync"
	"syscall"
)

// pollBarrier blocks goroutines until the Go runtime has polled the network, which makes every
// goroutine with pending input runnable. A goroutine writes to a pipe and then parks until it is
// readable; only a poll can wake it.
type pollBarrier struct {
	open func() (loop, error)

	mu sync.Mutex
	// waiting is locked until the network was polled, and nil if nobody waits for that. A channel
	// could not be shared by the goroutines of different synctest bubbles.
	waiting *sync.RWMutex
	loop    loop // nil until it is needed. Used by the goroutine that waits
}

// loop is something that Go polls and where what is written can be read.
type loop interface {
	io.ReadWriter
	syscall.Conn
}

// network is the barrier of the process, which has one poller.
var network = pollBarrier{open: openLoop}

// poll waits until the network was polled. The first goroutine that waits does so for all.
func (g *pollBarrier) poll() {
	g.mu.Lock()
	if w := g.waiting; w != nil {
		g.mu.Unlock()
		w.RLock()
		defer w.RUnlock()
		return
	}
	w := new(sync.RWMutex)
	w.Lock()
	g.waiting = w
	g.mu.Unlock()
	if !g.wait() {
		runtime.Gosched() // short of file descriptors; others have a turn at least
	}
	g.mu.Lock()
	g.waiting = nil
	g.mu.Unlock()
	w.Unlock()
}

// wait is poll for one goroutine at a time. It returns false when it cannot.
func (g *pollBarrier) wait() bool {
	if g.loop == nil {
		l, err := g.open()
		if err != nil {
			return false
		}
		g.loop = l
	}
	raw, err := g.loop.SyscallConn()
	if err != nil {
		return false
	}
	var b [1]byte
	written := false
	err = raw.Read(func(uintptr) bool {
		if written {
			return true
		}
		_, err := g.loop.Write(b[:])
		written = err == nil
		return !written
	})
	if err != nil || !written {
		return false
	}
	_, err = g.loop.Read(b[:]) // it is there
	return err == nil
}
