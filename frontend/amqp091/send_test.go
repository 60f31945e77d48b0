package amqp091

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testfront"
)

// deliveryFrames is the bytes of one delivery, encoded by the book.
func deliveryFrames(b []byte, channel uint16, tag string, deliveryTag uint64, redelivered bool, r *block.Record, frameMax uint32) []byte {
	b = wire.AppendMethod(b, channel, &wire.BasicDeliver{ConsumerTag: tag, DeliveryTag: deliveryTag, Redelivered: redelivered,
		Exchange: string(r.Exchange), RoutingKey: string(r.RoutingKey)})
	b = wire.AppendContentHeader(b, channel, wire.ClassBasic, uint64(len(r.Body)), r.Properties)
	return wire.AppendBody(b, channel, r.Body, frameMax)
}

// TestOutboxStream sends methods, answers and deliveries of all sizes through a socket and compares
// every byte.
func TestOutboxStream(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	rapid.Check(t, func(t *rapid.T) {
		client, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		nc, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		got := make(chan []byte)
		go func() {
			b, _ := io.ReadAll(client)
			got <- b
		}()
		frameMax := rapid.SampledFrom([]uint32{4096, 20_000, 131_072, 1 << 20}).Draw(t, "frame max")
		c := sending(nc, frameMax)
		out := c.Out
		var want []byte
		text := func(label string, n int) []byte {
			return bytes.Repeat([]byte{byte('a' + len(want)%26)}, rapid.IntRange(0, n).Draw(t, label))
		}
		for i := range rapid.IntRange(1, 30).Draw(t, "steps") {
			switch rapid.IntRange(0, 3).Draw(t, "kind") {
			case 0:
				m := &wire.QueueDeclareOk{Queue: string(text("name", 255)), MessageCount: uint32(i)}
				c.send(1, m)
				want = wire.AppendMethod(want, 1, m)
			case 1:
				b := text("raw", 3*transport.ChunkSize)
				out.Send(b)
				want = append(want, b...)
			default:
				size := rapid.SampledFrom([]int{20, 5000, transport.ShareBody - 1, transport.ShareBody, 40_000, 300_000}).Draw(t, "body size")
				exact := testawkward.Rapid(t).SizeOr(0, transport.ShareBody, min(int(frameMax), 131_072)-wire.FrameOverhead)
				size = cmp.Or(exact, size)
				var b block.Block
				n := 1
				if size < block.LargeBody {
					n = rapid.IntRange(1, 10).Draw(t, "count")
				}
				first := uint64(len(want))
				for j := range n {
					r := block.Record{Exchange: text("exchange", 255), RoutingKey: text("key", 255), Body: text("body", size),
						Properties: append([]byte{0x80, 0}, append([]byte{byte(j)}, bytes.Repeat([]byte{'p'}, j)...)...)}
					if size >= block.LargeBody || exact > 0 {
						r.Body = bytes.Repeat([]byte{'L'}, size)
					}
					b.Append(&r)
					want = deliveryFrames(want, 7, "tag", first+uint64(j), i%2 == 0, &r, frameMax)
				}
				out.Lock()
				newChannel(c, 7).Send(consumerTagged("tag"), first, &queue.Piece{Records: b.Records, Tail: b.Tail, Count: n, Redelivered: i%2 == 0})
				out.UnlockForFlush()
				if rapid.Bool().Draw(t, "flush") {
					out.Flush(rapid.Bool().Draw(t, "inline"))
				}
			}
		}
		out.Close(5 * time.Second)
		if sent, _ := out.Sent(); sent != uint64(len(want)) {
			t.Fatalf("%d bytes counted as sent, want %d", sent, len(want))
		}
		if s := testfront.InspectOutbox(out); s != (testfront.OutboxState{}) {
			t.Fatalf("left over: %+v", s)
		}
		_ = nc.Close()
		if b := <-got; !bytes.Equal(b, want) {
			i := 0
			for i < min(len(b), len(want)) && b[i] == want[i] {
				i++
			}
			t.Fatalf("got %d bytes, want %d; the first difference is at %d", len(b), len(want), i)
		}
	})
}

// TestOutboxOrder sends from many goroutines: the frames of each come in its order, and whole.
func TestOutboxOrder(t *testing.T) {
	const senders, each = 8, 500
	s := &testfront.Recorder{}
	c := sending(s, 4096)
	out := c.Out
	body := bytes.Repeat([]byte{'x'}, 20_000)
	var wg sync.WaitGroup
	for id := range senders {
		wg.Go(func() {
			for i := range each {
				if i%50 == 0 {
					out.Lock()
					newChannel(c, uint16(id)).Send(consumerTagged(fmt.Sprint(i)), uint64(i), &piece(string(body), 1)[0])
					out.UnlockAndWrite()
					continue
				}
				c.send(uint16(id), &wire.BasicCancelOk{ConsumerTag: fmt.Sprint(i)})
			}
		})
	}
	wg.Wait()
	out.Close(5 * time.Second)
	next := make([]int, senders)
	inBody := make([]int, senders)
	for rest := s.Taken(); len(rest) > 0; {
		f, n, err := wire.ParseFrame(rest, 4096)
		if n == 0 {
			t.Fatalf("%d bytes are no frame: %v", len(rest), err)
		}
		rest = rest[n:]
		id := f.Channel
		if f.Type != wire.FrameMethod {
			if inBody[id] == 0 {
				t.Fatalf("channel %d: content without a method", id)
			}
			if f.Type == wire.FrameBody {
				inBody[id] -= len(f.Payload)
			}
			continue
		}
		m, err := wire.ParseMethod(f.Payload)
		if err != nil || inBody[id] != 0 {
			t.Fatalf("%v, %d bytes of a body missing", err, inBody[id])
		}
		tag := ""
		switch m := m.(type) {
		case *wire.BasicCancelOk:
			tag = m.ConsumerTag
		case *wire.BasicDeliver:
			tag, inBody[id] = m.ConsumerTag, len(body)
		}
		if tag != fmt.Sprint(next[id]) {
			t.Fatalf("channel %d: got %s, want %d", id, tag, next[id])
		}
		next[id]++
	}
	for id, n := range next {
		if n != each {
			t.Errorf("channel %d: %d of %d", id, n, each)
		}
	}
}

// TestAppendConfirms answers ranges with random refusals.
func TestAppendConfirms(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var l testfront.ConfirmLedger
		want := make(map[uint64]bool)
		for first := uint64(1); first < 100; {
			last := first + rapid.Uint64Range(0, 40).Draw(t, "more")
			refused := rapid.SliceOf(rapid.Uint64Range(first, last)).Draw(t, "refused")
			for s := first; s <= last; s++ {
				want[s] = !slices.Contains(refused, s)
			}
			l.Take(t, appendConfirms(nil, 1, first, last, refused), last)
			first = last + 1
			for s, ack := range want {
				if got, ok := l.Answers[s]; !ok || got != ack {
					t.Fatalf("%d: answered %v with %v, want %v", s, ok, got, ack)
				}
			}
			if l.Open != first {
				t.Fatalf("answered up to %d, want %d", l.Open-1, last)
			}
		}
	})
}

// fleetingQueue is gone as soon as a client consumes from it.
type fleetingQueue struct{ testfront.TakingQueue }

func (q *fleetingQueue) Consume(c *queue.Consumer) error {
	c.Receiver.Cancelled(c)
	return nil
}

// eagerQueue delivers a message before Consume returns.
type eagerQueue struct{ testfront.TakingQueue }

func (q *eagerQueue) Consume(c *queue.Consumer) error {
	c.Receiver.Deliver(c, piece("", 1))
	return nil
}

// methodsIn returns the methods in frames, by name.
func methodsIn(t *testing.T, frames []byte) string {
	t.Helper()
	var names []string
	for len(frames) > 0 {
		f, n, err := wire.ParseFrame(frames, 0)
		if n == 0 {
			t.Fatal(err)
		}
		if f.Type == wire.FrameMethod {
			key, _ := wire.ParseMethodKey(f.Payload)
			names = append(names, key.String())
		}
		frames = frames[n:]
	}
	return strings.Join(names, " ")
}

// TestConsumeOkComesFirst starts consumers of queues that are faster than the channel.
func TestConsumeOkComesFirst(t *testing.T) {
	for _, tc := range []struct {
		q      queue.Handle
		noWait bool
		want   string
	}{
		{&fleetingQueue{}, false, "basic.consume-ok basic.cancel"},
		{&fleetingQueue{}, true, "basic.cancel"},
		{&eagerQueue{}, false, "basic.consume-ok basic.deliver"},
		{&eagerQueue{}, true, "basic.deliver"},
	} {
		s := &testfront.Recorder{}
		r := newRig(t, s)
		d := r.open(1).del
		r.Queue("q", tc.q)
		if err := d.Consume("q", frontend.Subscription{Tag: "t", Silent: tc.noWait}); err != nil {
			t.Fatal(err)
		}
		r.c.Out.Close(flushTimeout)
		if got := methodsIn(t, s.Taken()); got != "channel.open-ok "+tc.want {
			t.Errorf("%T, no-wait %v: got %s", tc.q, tc.noWait, got)
		}
	}
}

// sending returns a connection that can only send.
func sending(nc net.Conn, frameMax uint32) *conn {
	return &conn{Conn: &frontend.Conn{Conn: transport.NewConn(nc, nil, 1<<20, new(transport.Stats), 1), FrameMax: frameMax}}
}

func consumerTagged(tag string) *frontend.Consumer {
	return &frontend.Consumer{Consumer: queue.Consumer{Tag: tag}}
}

// TestOutboxMemory checks that a large body in small frames takes little more than its size.
func TestOutboxMemory(t *testing.T) {
	c, body := sending(&testfront.Sink{}, 4096), make([]byte, 4<<20)
	defer c.Out.Close(flushTimeout)
	c.Out.Lock()
	c.appendContent(1, []byte{0, 0}, body, nil)
	defer c.Out.UnlockForFlush()
	if n := testfront.InspectLockedOutbox(c.Out).ChunkBytes; n < len(body) || n > len(body)+len(body)/8 {
		t.Errorf("%d bytes of memory for a body of %d", n, len(body))
	}
}
