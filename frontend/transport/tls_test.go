package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/internal/socket"
)

// TestRecordsAreGathered writes many segments through TLS and counts what the socket sees.
func TestRecordsAreGathered(t *testing.T) {
	here, there := net.Pipe()
	defer here.Close()
	defer there.Close()
	counted := &writeCounter{Conn: here}
	r := newTLSBuffer(counted)
	go func() {
		b := make([]byte, 1<<20)
		for {
			if _, err := there.Read(b); err != nil {
				return
			}
		}
	}()
	r.cork()
	for range 100 {
		if _, err := r.Write(make([]byte, 600)); err != nil {
			t.Fatal(err)
		}
	}
	check(r.uncork())
	if counted.writes != 1 || r.out != nil {
		t.Errorf("%d writes, buffer kept: %v; want 1 write", counted.writes, r.out != nil)
	}
	_, err := r.Write([]byte("alert"))
	check(err)
	if counted.writes != 2 {
		t.Errorf("%d writes, want the second at once", counted.writes)
	}
}

type writeCounter struct {
	net.Conn
	writes int
}

func (c *writeCounter) Write(b []byte) (int, error) {
	c.writes++
	return c.Conn.Write(b)
}

// TestIdleTLSHoldsNoBuffer does what happens to the input of a TLS connection that waits with part
// of a frame unread.
func TestIdleTLSHoldsNoBuffer(t *testing.T) {
	if !socket.Usable {
		t.Skip("sockets cannot be read directly here")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer l.Close()
	peer := make(chan *tls.Conn, 1)
	go func() {
		nc, err := tls.Dial("tcp", l.Addr().String(), &tls.Config{InsecureSkipVerify: true})
		check(err)
		peer <- nc
	}()
	nc, err := l.Accept()
	check(err)
	defer nc.Close()
	made, err := certs.Create(certs.Request{Dir: t.TempDir(), Nodes: []string{"n1"}, Valid: time.Hour})
	check(err)
	source, err := certs.Load(certs.Options{Field: "amqp.tls", Cert: made.Nodes[0].Cert, Key: made.Nodes[0].Key})
	check(err)
	c := NewConn(nc, source.Config(), ChunkSize, new(Stats), 1)
	check(c.HandshakeTLS(time.Minute, nil, func(time.Duration) error { return nil }))
	in, r := c.In, c.tlsBuffer
	client := <-peer
	defer client.Close()
	unread := ""
	for _, part := range []string{"part", " of", " a frame"} {
		_, err := client.Write([]byte(part))
		check(err)
		unread += part
		for len(in.Unread()) < len(unread) {
			check(in.Fill(8))
		}
		// What the next fill does before it waits:
		in.acquire()
		if _, err := in.nc.Read(in.free()); !errors.Is(err, errNoRecord) {
			t.Fatalf("got %v, want no record", err)
		}
		in.Park()
		read := true
		check(r.raw.Control(func(fd uintptr) { read = r.tryRead(fd) }))
		if read || in.buf != nil || r.buf != nil {
			t.Fatalf("read %v, buffers held: %v, %v", read, in.buf != nil, r.buf != nil)
		}
		if got := string(in.Unread()); got != unread {
			t.Fatalf("unread %q, want %q", got, unread)
		}
	}
}
