package testproc

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"
)

// accepted returns the connection that dial makes to l.
func accepted(t *testing.T, l net.Listener, dial func()) net.Conn {
	t.Helper()
	dial()
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// across returns the ends of a connection over w.
func across(t *testing.T, w *wire) (near, far net.Conn) {
	l := listen(t)
	near, inner := net.Pipe()
	var carrying sync.WaitGroup
	t.Cleanup(carrying.Wait)
	far = accepted(t, l, func() { carrying.Go(func() { w.carry(inner, l.Addr().String()) }) })
	t.Cleanup(func() { _ = near.Close() })
	if err := far.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return near, far
}

// TestWire sends two words over a wire with a fault, and a third one when that is mended.
func TestWire(t *testing.T) {
	const lasts = 50 * time.Millisecond
	for name, c := range map[string]struct {
		fault fault
		least time.Duration // until the first two have come
	}{
		"whole":  {},
		"slow":   {fault{delay: lasts}, lasts},
		"narrow": {fault{rate: 1}, 8 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWire()
			near, far := across(t, w)
			w.change(func(f *fault) { *f = c.fault })
			began, got := time.Now(), make([]byte, 8)
			_, _ = near.Write([]byte("one "))
			_, _ = near.Write([]byte("two "))
			if _, err := io.ReadFull(far, got); err != nil || time.Since(began) < c.least {
				t.Fatalf("%v after %v, want all after %v at least", err, time.Since(began), c.least)
			}
			_, _ = near.Write([]byte("three "))
			w.change(func(f *fault) { *f = fault{} })
			_, _ = near.Write([]byte("four"))
			_ = near.Close()
			if rest, err := io.ReadAll(far); err != nil || string(got)+string(rest) != "one two three four" {
				t.Errorf("got %q and %q, %v", got, rest, err)
			}
		})
	}
}

// TestWireHangs loses what is sent, and ends the connection when it is mended.
func TestWireHangs(t *testing.T) {
	w := newWire()
	near, far := across(t, w)
	w.change(func(f *fault) { f.hangs = true })
	for range 2 { // the second one is taken when the first one is dealt with
		if _, err := near.Write([]byte("lost")); err != nil {
			t.Fatal(err)
		}
	}
	w.change(func(f *fault) { *f = fault{} })
	if got, err := io.ReadAll(far); len(got) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestSocketInode(t *testing.T) {
	l := listen(t)
	c := accepted(t, l, func() {
		dialed, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = dialed.Close() })
	})
	near, far := c.LocalAddr().(*net.TCPAddr), c.RemoteAddr().(*net.TCPAddr)
	one, other := socketInode(near, far), socketInode(far, near)
	if one == other || !HasSocket(os.Getpid(), one) || !HasSocket(os.Getpid(), other) {
		t.Errorf("the ends have the numbers %q and %q, want two of this process", one, other)
	}
}
