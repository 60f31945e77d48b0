package socket

import (
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// Idle watches sockets that have no goroutine waiting for them, which saves a stack for each. It
// has one epoll instance and one goroutine while it watches any. The zero value is ready for use,
// and safe for concurrent use.
type Idle struct {
	mu      sync.Mutex
	waiting map[int32]func() // by descriptor
	epoll   int
	file    *os.File // of epoll; nil while waiting is empty
}

// Watch calls resume once, on a new goroutine: when the socket has input, has ended, or is passed
// to Wake, and possibly earlier. It returns false if it cannot. Wake must precede a close.
func (w *Idle) Watch(raw syscall.RawConn, resume func()) (ok bool) {
	w.mu.Lock()
	defer w.unlock()
	if w.file == nil && !w.open() {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		e := syscall.EpollEvent{Events: syscall.EPOLLIN | syscall.EPOLLONESHOT, Fd: int32(fd)}
		err := syscall.EpollCtl(w.epoll, syscall.EPOLL_CTL_MOD, int(fd), &e)
		if err == syscall.ENOENT {
			err = syscall.EpollCtl(w.epoll, syscall.EPOLL_CTL_ADD, int(fd), &e)
		}
		if ok = err == nil; ok {
			w.waiting[e.Fd] = resume
		}
	})
	return ok
}

// Wake ends the watch of a socket, if there is one.
func (w *Idle) Wake(raw syscall.RawConn) {
	w.mu.Lock()
	defer w.unlock()
	_ = raw.Control(func(fd uintptr) { w.resume(int32(fd)) }) // a closed socket has no watch
}

func (w *Idle) resume(fd int32) {
	if f := w.waiting[fd]; f != nil {
		delete(w.waiting, fd)
		go f()
	}
}

func (w *Idle) unlock() {
	if len(w.waiting) == 0 && w.file != nil {
		_ = w.file.Close() // ends run
		w.file, w.waiting = nil, nil
	}
	w.mu.Unlock()
}

// open creates the epoll instance. The runtime polls it like a socket, so it occupies no thread.
func (w *Idle) open() bool {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return false
	}
	_ = syscall.SetNonblock(fd, true) // SetDeadline fails unless the runtime polls the file
	w.epoll, w.file, w.waiting = fd, os.NewFile(uintptr(fd), "epoll"), map[int32]func(){}
	raw, err := w.file.SyscallConn()
	if err != nil || w.file.SetDeadline(time.Time{}) != nil {
		return false
	}
	go w.run(raw)
	return true
}

func (w *Idle) run(epoll syscall.RawConn) {
	var events [128]syscall.EpollEvent
	var n int
	poll := func(fd uintptr) bool {
		n, _ = syscall.EpollWait(int(fd), events[:], 0) // -1 after a signal
		return n != 0
	}
	for epoll.Read(poll) == nil {
		w.mu.Lock()
		for _, e := range events[:max(n, 0)] {
			w.resume(e.Fd)
		}
		w.unlock()
		runtime.Gosched() // lets these finish, so that the next ones reuse their stacks
	}
}
