package socket

import (
	"net"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestIdle(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testmust.Succeed(t, err)
	defer l.Close()
	far, err := net.Dial("tcp", l.Addr().String())
	testmust.Succeed(t, err)
	near, err := l.Accept()
	testmust.Succeed(t, err)
	defer near.Close()

	var w Idle
	resumes := func(what string, cause func()) {
		resumed := make(chan struct{})
		if !w.Watch(Raw(near), func() { close(resumed) }) {
			t.Fatal("the socket is not watched")
		}
		cause()
		testwait.Closed(t, what, resumed)
	}
	w.Watch(Raw(far), func() {}) // keeps the epoll instance, so that near is armed again
	resumes("Wake", func() { w.Wake(Raw(near)); w.Wake(Raw(near)) })
	resumes("new input", func() { _, _ = far.Write([]byte{1}) })
	resumes("earlier input", func() {})
	_, _ = near.Read(make([]byte, 1))
	w.Wake(Raw(far))
	resumes("the end", func() { _ = far.Close() })
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.file != nil {
		t.Error("the epoll instance is open without a watch")
	}
}
