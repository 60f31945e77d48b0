package frontend

import (
	"bytes"
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// largeMessage returns the frames of a message whose body comes in parts of the given size.
func largeMessage(key string, body []byte, part int) []byte {
	b := wire.AppendPublish(nil, 1, "", key, false)
	b = wire.AppendContentHeader(b, 1, wire.ClassBasic, uint64(len(body)), nil)
	return wire.AppendBody(b, 1, body, uint32(part+wire.FrameOverhead))
}

// plainConn hides what it is, so that it is read without access to its socket.
type plainConn struct{ net.Conn }

// TestLargeBodies sends large bodies among small ones, in writes of any length, and gets them back.
func TestLargeBodies(t *testing.T) {
	for name, plain := range map[string]bool{"socket": false, "stream": true} {
		t.Run(name, func(t *testing.T) {
			s := startServer(t, Options{})
			var c *testfront.Client
			if plain {
				l, err := net.Listen("tcp", "127.0.0.1:0")
				check(err)
				defer l.Close()
				nc, err := net.Dial("tcp", l.Addr().String())
				check(err)
				defer nc.Close()
				served, err := l.Accept()
				check(err)
				s.ServeConn(AMQP, nil, plainConn{served})
				c = &testfront.Client{T: t, Conn: nc, Patience: 30 * time.Second}
				c.Shake(testfront.UsualTune, testfront.AllCapabilities)
			} else {
				c = s.Open()
			}
			c.Channel(1)
			c.Send(1, &wire.QueueDeclare{Exclusive: true})
			q := testfront.Expect[*wire.QueueDeclareOk](c, 1).Queue
			random := testwait.Rand(t)
			var want [][]byte
			var frames []byte
			for _, size := range slices.Concat([]int{20_000}, testawkward.Around(131_064), []int{10, 1 << 20, 3, 1<<20 + 17}) {
				for _, part := range []int{131_064, 40_000} {
					body := make([]byte, size)
					for i := range body {
						body[i] = byte(random.Uint32())
					}
					want = append(want, body)
					frames = append(frames, largeMessage(q, body, part)...)
				}
			}
			for rest := frames; len(rest) > 0; {
				n := min(len(rest), 1+int(random.Uint32N(200_000)))
				c.Raw(rest[:n])
				rest = rest[n:]
			}
			for i, body := range want {
				c.Send(1, &wire.BasicGet{Queue: q, NoAck: true})
				testfront.Expect[*wire.BasicGetOk](c, 1)
				if _, got := c.Content(1); got != string(body) {
					t.Fatalf("message %d of %d bytes came as %d bytes, or changed", i, len(body), len(got))
				}
			}
			c.Sync(1)
			if n := s.Budget().Used(budget.Arriving); n != 0 {
				t.Errorf("%d bytes claimed in the end", n)
			}
		})
	}
}

const halfPart = 100_000

// halfMessage sends a message with two body frames of halfPart bytes until within the first one and
// returns the rest of it once the server waits for that.
func (s *testServer) halfMessage(c *testfront.Client) (rest []byte) {
	c.T.Helper()
	b := largeMessage("nowhere", bytes.Repeat([]byte{7}, 2*halfPart), halfPart)
	c.Raw(b[:halfPart/2])
	rest = b[halfPart/2:]
	testwait.Until(c.T, "reading a body", func() bool {
		c.Raw(rest[:1]) // a channel that was busy begins with the next read
		rest = rest[1:]
		return s.Budget().Used(budget.Arriving) > 0
	})
	return rest
}

func TestLargeBodyWithoutEnd(t *testing.T) {
	s := startServer(t, Options{})
	c := s.OpenChannel()
	rest := s.halfMessage(c)
	rest[len(rest)-1-wire.FrameOverhead-halfPart] = 1
	c.Raw(rest)
	c.ExpectClose(0, "FRAME_ERROR - type 3, first 16 octets = <<7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7>>: {invalid_frame_end_marker,1}", 0)
	c.Send(0, &wire.ConnectionCloseOk{})
	c.ExpectEnd()
}

// TestConnectionEndsWithinBody closes the connection from outside: the rest of the frame is not
// taken for other frames.
func TestConnectionEndsWithinBody(t *testing.T) {
	s := startServer(t, Options{})
	c := s.OpenChannel()
	rest := s.halfMessage(c)
	s.CloseConnections(errors.New("enough"), func(Connection) bool { return true })
	c.ExpectClose(0, "CONNECTION_FORCED - enough", 0)
	c.Raw(rest)
	c.Send(0, &wire.ConnectionCloseOk{})
	c.ExpectEnd()
}

// TestChannelEndsWithinBody lets a channel time out while the rest of a frame is awaited: only the
// message is lost.
func TestChannelEndsWithinBody(t *testing.T) {
	t.Parallel()
	const q = "times out within a body"
	s := startServer(t, Options{ConsumerTimeout: 10 * time.Second}) // and looks every second whether there is another one
	c := s.OpenChannel()
	c.Send(1, &wire.QueueDeclare{Queue: q, Exclusive: true})
	testfront.Expect[*wire.QueueDeclareOk](c, 1)
	c.Raw(testfront.Publish(1, "", q, "x"))
	c.Send(1, &wire.BasicGet{Queue: q})
	testfront.Expect[*wire.BasicGetOk](c, 1)
	c.Content(1)
	rest := s.halfMessage(c)
	_, err := node.Admin().PutPolicy(t.Context(), meta.Policy{VHost: "/", Name: q, Pattern: q, ApplyTo: "queues", Definition: []byte(`{"consumer-timeout":1}`)})
	check(err)
	defer func() { check(node.Admin().DeletePolicy(context.Background(), "/", q, false)) }()
	testfront.Expect[*wire.ChannelClose](c, 1)
	c.Raw(rest)
	c.Send(1, &wire.ChannelCloseOk{})
	c.Channel(1)
	body := bytes.Repeat([]byte{9}, 200_000)
	c.Raw(largeMessage(q, body, 131_064))
	for _, want := range []string{"x", string(body)} {
		c.Send(1, &wire.BasicGet{Queue: q, NoAck: true})
		testfront.Expect[*wire.BasicGetOk](c, 1)
		if _, got := c.Content(1); got != want {
			t.Errorf("got %d bytes, want %d", len(got), len(want))
		}
	}
}

// TestClaimsAreBounded announces more than there may be memory for, on many channels: what does not
// come costs little.
func TestClaimsAreBounded(t *testing.T) {
	r := newRig(t, &testfront.Sink{})
	r.c.srv.Budget().SetMemory(512 << 20)
	const channels, size, part = 100, 16 << 20, 20_000
	claimLimit := int(r.c.srv.Budget().Share(budget.Arriving) / 2)
	memory := func() (n int) {
		for _, ch := range r.c.listed {
			n += cap(ch.publishers[0].own)
		}
		return n
	}
	for id := uint16(1); id <= channels; id++ {
		r.open(id)
		b := wire.AppendPublish(nil, id, "", "q", false)
		b = wire.AppendContentHeader(b, id, wire.ClassBasic, size, nil)
		r.feed(wire.AppendBody(b, id, make([]byte, part), 0))
	}
	if n := memory(); n > claimLimit+channels*3*part {
		t.Errorf("%d bytes for %d that came", n, channels*part)
	}
	if n := r.c.srv.Budget().Used(budget.Arriving); n < int64(memory()-size) {
		t.Errorf("%d bytes claimed", n)
	}
	for range 5 { // the bodies go on
		for id := uint16(1); id <= channels; id++ {
			r.feed(wire.AppendBody(nil, id, make([]byte, part), 0))
		}
	}
	if n := memory(); n > claimLimit+channels*6*3*part {
		t.Errorf("%d bytes for %d that came", n, channels*6*part)
	}
	r.c.client.Release()
	if n := r.c.srv.Budget().Used(budget.Arriving); n != 0 {
		t.Errorf("%d bytes claimed in the end", n)
	}
}
