package http

import (
	"bufio"
	"io"
	"net"
	nethttp "net/http"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestIdleConnectionsMakeWay probes by more connections than there are places, and closes none.
func TestIdleConnectionsMakeWay(t *testing.T) {
	t.Parallel()
	r := start(t)
	for i := range maxConnections + 10 {
		c, err := net.Dial("tcp", r.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(testwait.Patience))
		_, _ = io.WriteString(c, "GET /health/live HTTP/1.1\r\nHost: node\r\n\r\n") // the read fails then
		if answer, err := nethttp.ReadResponse(bufio.NewReader(c), nil); err != nil || answer.StatusCode != nethttp.StatusOK {
			t.Fatalf("probe beside %d idle connections: %v, %v", i, answer, err)
		}
	}
	r.limit.mu.Lock()
	defer r.limit.mu.Unlock()
	if n := len(r.limit.idle); n > maxConnections {
		t.Errorf("%d connections, want %d at most", n, maxConnections)
	}
}

// TestRequestsKeepTheirPlaces has all places taken by requests in flight.
func TestRequestsKeepTheirPlaces(t *testing.T) {
	t.Parallel()
	l := connLimit{idle: map[net.Conn]time.Time{}}
	var c, client net.Conn
	for range maxConnections {
		c, client = net.Pipe()
		l.track(c, nethttp.StateNew)
		l.track(c, nethttp.StateActive)
	}
	next, _ := net.Pipe()
	if l.admit(next) || !l.crowded() {
		t.Fatal("a request has lost its place")
	}
	l.track(c, nethttp.StateIdle)
	testwait.Until(t, "a place", func() bool { return l.admit(next) })
	testwait.Returned(t, "the end of the idle connection", func() { _, _ = io.ReadAll(client) })
}
