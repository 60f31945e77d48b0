package transport

import (
	"bytes"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/internal/share"
)

// TestOutboxFlushesWithoutWaiting has a sender write to a client that does not read until the
// socket is full, and then read.
func TestOutboxFlushesWithoutWaiting(t *testing.T) {
	client, nc := tcpPair(t)
	out := newOutbox(nc, 1<<20)
	var want []byte
	stuck := func() bool { // a goroutine has the rest
		out.mu.Lock()
		defer out.mu.Unlock()
		return out.writing
	}
	for i := 0; !stuck(); i++ {
		b := bytes.Repeat([]byte{byte(i)}, littleOutput)
		want = append(want, b...)
		out.mu.Lock()
		out.Append(func(c []byte) []byte { return append(c, b...) })
		out.UnlockForFlush()
		out.Flush(true)
	}
	out.Send([]byte("last"))
	want = append(want, "last"...)
	got := make([]byte, len(want))
	if _, err := io.ReadFull(client, got); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("the %d bytes that came are not those sent", len(got))
	}
	out.Close(5 * time.Second)
}

// tcpPair returns both ends of a TCP connection.
func tcpPair(t *testing.T) (client, nc net.Conn) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if client, err = net.Dial("tcp", listener.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	if nc, err = listener.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	return client, nc
}

// TestOutboxStuckPeer closes an outbox whose peer does not read.
func TestOutboxStuckPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nc, peer := net.Pipe()
		defer peer.Close()
		out := newOutbox(nc, 1000)
		for range 100 {
			out.Send(make([]byte, 100))
		}
		woken := make(chan struct{})
		if out.Admit(signal(woken)) {
			t.Error("there is room")
		}
		start := time.Now()
		out.Close(10 * time.Millisecond)
		if d := time.Since(start); d != 10*time.Millisecond {
			t.Errorf("closing took %v", d)
		}
		if !out.Broken() {
			t.Error("the write that was broken off did not fail")
		}
		out.Send([]byte("last"))
		if out.pending != 0 || out.writing {
			t.Error("something was taken after close")
		}
	})
}

// TestOutboxRoom sees that a consumer that was refused is woken once there is room, by a write that
// fails, too.
func TestOutboxRoom(t *testing.T) {
	for _, broken := range []bool{false, true} {
		nc, peer := net.Pipe()
		out := newOutbox(nc, 1000)
		waiter := func() (Waker, chan struct{}) {
			w := make(chan struct{})
			return signal(w), w
		}
		out.Send(make([]byte, 999))
		c, _ := waiter()
		if !out.Admit(c) {
			t.Fatal("no room where one byte is left")
		}
		out.Send(make([]byte, 1))
		c, woken := waiter()
		if out.Admit(c) {
			t.Fatal("room where there is none")
		}
		if broken {
			_ = peer.Close()
		} else {
			go func() { _, _ = io.Copy(io.Discard, peer) }()
		}
		select {
		case <-woken:
		case <-time.After(30 * time.Second):
			t.Fatalf("broken %v: not woken", broken)
		}
		out.Close(time.Second)
		_ = nc.Close()
	}
}

func TestSharedBodyCountsOnce(t *testing.T) {
	var pool share.Pool
	var stalled []*Outbox
	body := make([]byte, 4*ChunkSize)
	for range 3 {
		client, nc := net.Pipe()
		defer client.Close()
		out := newOutbox(nc, 1<<20)
		out.CountIn(&pool, "tenant", make(signal))
		out.Lock()
		out.Share(body, nil)
		out.UnlockAndWrite()
		stalled = append(stalled, out)
	}
	for i, out := range stalled {
		if got := pool.Held("tenant"); got != int64(len(body)) {
			t.Errorf("%d outboxes hold %d bytes, want %d", len(stalled)-i, got, len(body))
		}
		out.Close(0)
	}
	if pool.Used() != 0 {
		t.Errorf("%d bytes are left", pool.Used())
	}
}
