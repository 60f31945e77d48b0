package frontend

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// storingQueue keeps what is published to it and answers when it is told to.
type storingQueue struct {
	testfront.TakingQueue
	messages []string // in order
	seqs     []uint64
	open     []*queue.Publication
	patient  bool // answers wait for answer
}

func (q *storingQueue) Publish(p *queue.Publication) {
	rest := p.Block.Records
	for i := range p.Block.Count {
		var rec block.Record
		n, err := block.Parse(rest, p.Block.Tail, &rec)
		check(err)
		ttl := int64(-1)
		if rec.Deadline != 0 {
			ttl = rec.Deadline - rec.Arrived
		}
		q.messages = append(q.messages, fmt.Sprintf("%d %d %d %q %q %x %q", rec.Flags, rec.Priority, ttl, rec.Exchange, rec.RoutingKey,
			rec.Properties, rec.Body))
		switch {
		case p.Seqs != nil:
			q.seqs = append(q.seqs, p.Seqs[i])
		case p.Batch != nil:
			q.seqs = append(q.seqs, p.Batch.First+uint64(i))
		}
		rest = rest[min(n, len(rest)):]
	}
	if len(rest) != 0 || p.Block.Count == 0 {
		panic(fmt.Sprintf("%d bytes behind %d records", len(rest), p.Block.Count))
	}
	q.open = append(q.open, p)
	if !q.patient {
		q.answer(0)
	}
}

func (q *storingQueue) answer(i int) {
	p := q.open[i]
	q.open = slices.Delete(q.open, i, i+1)
	if p.Batch != nil {
		p.Batch.Done()
	}
	p.Flow.Done(p.Block.Size())
}

func headersField(fields ...wire.Field) wire.Properties { return wire.Properties{Headers: fields} }

func strings1(values ...string) wire.Value {
	v := wire.Value{Kind: wire.KindArray}
	for _, s := range values {
		v.Array = append(v.Array, wire.String(s))
	}
	return v
}

// TestPublisherModel publishes the same messages on two channels, of which one forgets everything
// between messages, while the topology changes. Both must give the same records to the same queues,
// return the same messages and confirm all of them.
func TestPublisherModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		awkward := testawkward.Rapid(t)
		names := awkward.Names(4, testawkward.NotEmpty)
		properties := []wire.Properties{
			{}, {DeliveryMode: 2}, {DeliveryMode: 1, Priority: 7, MessageID: "m"}, {Expiration: "100"}, {Expiration: "0", DeliveryMode: 2},
			headersField(wire.Field{Name: "a", Value: wire.Int32(1)}),
			headersField(wire.Field{Name: "a", Value: wire.Int32(2)}),
			headersField(wire.Field{Name: "CC", Value: strings1(names[1], names[2])}),
			headersField(wire.Field{Name: "BCC", Value: strings1(names[3])}, wire.Field{Name: "a", Value: wire.Int32(1)}),
			headersField(wire.Field{Name: "CC", Value: strings1(names[1])}, wire.Field{Name: "BCC", Value: strings1(names[0])}),
		}
		mode := rapid.SampledFrom([]Mode{ModePlain, ModeConfirm, ModeTx}).Draw(t, "mode")
		type side struct {
			r      *rig
			ch     *rigChannel
			s      *testfront.Recorder
			queues map[string]*storingQueue
		}
		sides := make([]*side, 2)
		for i := range sides {
			x := &side{s: &testfront.Recorder{}, queues: make(map[string]*storingQueue)}
			x.r = newRig(discardCleanup{t}, x.s)
			defer x.r.c.Out.Close(flushTimeout)
			for _, name := range names[:3] {
				x.queues[name] = &storingQueue{patient: i == 0}
				x.r.Queue(name, x.queues[name])
			}
			for _, typ := range []string{"direct", "fanout", "topic", "headers"} {
				x.r.Exchange(typ, typ)
			}
			x.r.Exchange("alternate", "direct", wire.Field{Name: "alternate-exchange", Value: wire.String("headers")})
			x.r.Bind("headers", names[0], "", wire.Field{Name: "a", Value: wire.Int32(1)})
			x.r.Bind("headers", names[1], "", wire.Field{Name: "a", Value: wire.Int32(2)})
			x.ch = x.r.open(1)
			switch mode {
			case ModeConfirm:
				x.ch.pub.SelectConfirm()
			case ModeTx:
				x.ch.pub.SelectTx()
			}
			sides[i] = x
		}
		defer func() {
			for _, x := range sides {
				x.r.c.Out.Close(flushTimeout)
			}
		}()
		published := uint64(0)
		for range rapid.IntRange(1, 12).Draw(t, "chunks") {
			if rapid.Bool().Draw(t, "topology") {
				x := rapid.SampledFrom([]string{"direct", "fanout", "topic", "alternate"}).Draw(t, "source")
				q := rapid.SampledFrom(names).Draw(t, "queue")
				key := rapid.SampledFrom(names).Draw(t, "key")
				add := rapid.IntRange(0, 2).Draw(t, "add") > 0
				b := meta.Binding{VHost: "/", Source: x, Destination: q, RoutingKey: key}
				for _, s := range sides {
					switch {
					case s.queues[q] == nil && add:
						s.queues[q] = &storingQueue{patient: s == sides[0]}
						s.r.Queue(q, s.queues[q])
					case s.queues[q] == nil:
					case add:
						s.r.Must(s.r.Builder.PutBinding(b))
					default:
						s.r.Builder.DeleteBinding(b)
					}
					s.r.Commit()
				}
			}
			var chunk [][]byte
			for range rapid.IntRange(1, 12).Draw(t, "messages") {
				x := rapid.SampledFrom([]string{"", "direct", "fanout", "topic", "headers", "alternate"}).Draw(t, "exchange")
				key := rapid.SampledFrom(names).Draw(t, "key")
				props := rapid.SampledFrom(properties).Draw(t, "properties")
				size := awkward.SizeOr(rapid.SampledFrom([]int{0, 10, 3000, 140_000}).Draw(t, "size"), block.SharedBody, block.LargeBody)
				mandatory := rapid.Bool().Draw(t, "mandatory")
				m := testfront.PublishWith(1, x, key, strings.Repeat(fmt.Sprint(len(chunk)%10), size), mandatory, props)
				for range rapid.IntRange(1, 3).Draw(t, "times") {
					chunk = append(chunk, m)
					published++
				}
			}
			sides[0].r.feed(slices.Concat(chunk...))
			for _, m := range chunk {
				sides[1].ch.pub.route, sides[1].ch.pub.props = routeMemo{}, propsMemo{}
				sides[1].r.feed(m)
			}
			for range rapid.IntRange(0, 3).Draw(t, "answers") {
				q := sides[0].queues[rapid.SampledFrom(names[:3]).Draw(t, "queue")]
				if len(q.open) > 0 {
					q.answer(rapid.IntRange(0, len(q.open)-1).Draw(t, "which"))
				}
			}
			if mode == ModeTx && rapid.IntRange(0, 2).Draw(t, "end") == 0 {
				commit := rapid.Bool().Draw(t, "commit")
				for _, s := range sides {
					if !commit {
						s.ch.pub.Rollback()
						continue
					}
					s.ch.pub.Commit(func(err error) {
						if err != nil {
							t.Errorf("commit: %v", err)
						}
					})
				}
			}
		}
		var returned [2][]byte
		for i, s := range sides {
			for _, q := range s.queues {
				for len(q.open) > 0 {
					q.answer(len(q.open) - 1)
				}
			}
			s.r.c.Out.Close(flushTimeout)
			var l testfront.ConfirmLedger
			for rest := s.s.Taken(); len(rest) > 0; {
				f, n, err := wire.ParseFrame(rest, 0)
				if err != nil || n == 0 {
					t.Fatalf("%d bytes: %v", len(rest), err)
				}
				if key, _ := wire.ParseMethodKey(f.Payload); f.Type == wire.FrameMethod && key == wire.KeyBasicAck {
					l.Frame(t, f, published)
				} else if f.Channel != 1 || key != wire.KeyChannelOpenOk {
					returned[i] = append(returned[i], rest[:n]...)
				}
				rest = rest[n:]
			}
			if mode == ModeConfirm && uint64(len(l.Answers)) != published {
				t.Fatalf("side %d: %d of %d confirmed", i, len(l.Answers), published)
			}
			if s.r.c.flow.inFlight != 0 {
				t.Fatalf("side %d: %d bytes in flight", i, s.r.c.flow.inFlight)
			}
		}
		if !bytes.Equal(returned[0], returned[1]) {
			t.Fatalf("returned\n%x\nand\n%x", returned[0], returned[1])
		}
		for name, q := range sides[0].queues {
			other := sides[1].queues[name]
			if !slices.Equal(q.messages, other.messages) {
				t.Fatalf("queue %s:\n%s\nwithout memory:\n%s", name, strings.Join(q.messages, "\n"), strings.Join(other.messages, "\n"))
			}
			if mode == ModeConfirm && (!slices.Equal(q.seqs, other.seqs) || !slices.IsSorted(q.seqs)) {
				t.Fatalf("queue %s: sequence numbers %v, without memory %v", name, q.seqs, other.seqs)
			}
		}
	})
}

// TestPublishRefusedFanOut has one queue of two refuse single messages of a chunk.
func TestPublishRefusedFanOut(t *testing.T) {
	s := &testfront.Recorder{}
	r := newRig(t, s)
	a, b := &storingQueue{patient: true}, &storingQueue{patient: true}
	r.Queue("a", a)
	r.Queue("b", b)
	r.Exchange("x", "fanout")
	r.Bind("x", "a", "")
	r.Bind("x", "b", "")
	ch := r.open(1)
	ch.pub.SelectConfirm()
	r.feed(slices.Concat(testfront.Publish(1, "", "a", "1"), testfront.Publish(1, "x", "", "2"), testfront.Publish(1, "", "a", "3"), testfront.Publish(1, "x", "", "4")))
	if !slices.Equal(a.seqs, []uint64{1, 2, 3, 4}) || !slices.Equal(b.seqs, []uint64{2, 4}) {
		t.Fatalf("sequence numbers %v and %v", a.seqs, b.seqs)
	}
	if seqs := b.open[0].Seqs; !slices.Equal(seqs, []uint64{2, 4}) {
		t.Fatalf("queue b may refuse %v", seqs)
	}
	b.open[0].Batch.Refuse(4)
	b.answer(0)
	if r.c.srv.Stats().Messages[msgstat.Confirmed] != 0 || testfront.InspectOutbox(r.c.Out).Owed != 0 {
		t.Error("confirmed before both queues have the messages")
	}
	a.answer(0)
	r.c.Out.Close(flushTimeout)
	want := wire.AppendMethod(nil, 1, &wire.ChannelOpenOk{})
	want = wire.AppendAck(want, 1, 3, true)
	want = wire.AppendNack(want, 1, 4, true, true)
	if got := s.Taken(); !bytes.Equal(got, want) {
		t.Errorf("got  %x\nwant %x", got, want)
	}
}

// TestBodyInParts sends bodies in parts of odd sizes and across read chunks; the record must not
// change when the buffers do.
func TestBodyInParts(t *testing.T) {
	r := newRig(t, &testfront.Sink{})
	q := &storingQueue{patient: true}
	r.Queue("q", q)
	r.open(1)
	var want []string
	for i, size := range []int{1, 100, block.LargeBody - 1, block.LargeBody, block.LargeBody + 1, 300_000, 50, 700_000, 20} {
		for _, part := range []int{1 + size/3, 4088, size} {
			body := bytes.Repeat([]byte{byte('a' + i)}, size)
			frames := wire.AppendPublish(nil, 1, "", "q", false)
			frames = wire.AppendContentHeader(frames, 1, wire.ClassBasic, uint64(size), nil)
			r.feed(frames)
			for rest := body; len(rest) > 0; {
				n := min(part, len(rest), 131064)
				b := wire.AppendBody(nil, 1, rest[:n], 0)
				rest = rest[n:]
				if rest := len(rest); rest > 0 && rest%3 == 0 {
					b = append(b, 3, 0, 1, 0, 0, 0, 0, wire.FrameEnd) // an empty part
				}
				r.feed(b)
				clear(b) // the read buffer is used again
			}
			want = append(want, fmt.Sprintf("0 0 -1 %q %q %x %q", "", "q", []byte{0, 0}, body))
		}
	}
	if !slices.Equal(q.messages, want) {
		t.Fatal("the messages are not what was sent")
	}
	for i, p := range q.open { // nor may they have changed since
		var rec block.Record
		_, err := block.Parse(p.Block.Records, p.Block.Tail, &rec)
		if check(err); len(p.Block.Tail) > 0 && cap(p.Block.Tail) > len(p.Block.Tail)*5/4 {
			t.Errorf("message %d: a body of %d bytes holds on to %d", i, len(p.Block.Tail), cap(p.Block.Tail))
		}
		if got := fmt.Sprintf("0 0 -1 %q %q %x %q", "", "q", []byte{0, 0}, rec.Body); got != want[i] {
			t.Errorf("message %d has changed", i)
		}
	}
}

// TestFieldsForOlderNodes publishes headers with the octets L and U. Queues have them as they were
// sent, unless there is a node that cannot read them.
func TestFieldsForOlderNodes(t *testing.T) {
	headers := func(long, short string) []byte {
		b := "\x01a" + long + "\x00\x00\x00\x02\x00\x00\x00\x00\x01bA\x00\x00\x00\x03" + short + "\x00\x05\x01LS\x00\x00\x00\x01L"
		return append([]byte{0x20, 0, 0, 0, 0, byte(len(b))}, b...) // flags and length
	}
	for _, oldNode := range []bool{false, true} {
		r := newRig(t, &testfront.Sink{})
		r.OldNode = oldNode
		q := &storingQueue{patient: true}
		r.Queue("q", q)
		r.open(1)
		want := headers("L", "U")
		if oldNode {
			want = headers("l", "s")
		}
		for range 2 { // the second time the properties are known
			frames := wire.AppendPublish(nil, 1, "", "q", false)
			frames = wire.AppendContentHeader(frames, 1, wire.ClassBasic, 0, headers("L", "U"))
			r.feed(frames)
		}
		message := fmt.Sprintf("0 0 -1 %q %q %x %q", "", "q", want, "")
		if !slices.Equal(q.messages, []string{message, message}) {
			t.Errorf("old node %v: got %s, want twice %s", oldNode, q.messages, message)
		}
	}
}

// TestTxBounds returns mandatory messages in a transaction without end.
func TestTxBounds(t *testing.T) {
	r := newRig(t, &testfront.Sink{})
	ch := r.open(1)
	ch.pub.SelectTx()
	ch.pub.bytes = maxTxBytes - 1000
	r.feed(testfront.PublishWith(1, "", "nowhere", "x", true, wire.Properties{}))
	if ch.pub.bytes <= maxTxBytes-1000 {
		t.Error("a returned message does not count")
	}
	ch.pub.Rollback()
	if ch.pub.bytes != 0 || ch.pub.held != nil {
		t.Error("rollback left something")
	}
}

// endingQueue has the connection ended from outside when it is given something.
type endingQueue struct {
	testfront.TakingQueue
	c *Conn
}

func (q *endingQueue) Publish(p *queue.Publication) {
	q.c.End(errEndedInTest)
	q.TakingQueue.Publish(p)
}

var errEndedInTest = wire.Errorf(wire.ConnectionForced, "test")

// TestEndWithinChunk ends a connection while a read chunk is handled: the rest of it is not routed
// any more.
func TestEndWithinChunk(t *testing.T) {
	r := newRig(t, &testfront.Sink{})
	q := &endingQueue{c: r.c}
	r.Queue("q", q)
	r.open(1)
	const size = 10_000
	chunk := bytes.Repeat(testfront.Publish(1, "", "q", strings.Repeat("x", size)), 10*maxPendingBytes/size)
	r.c.In.Prepend(chunk)
	if _, err := r.c.client.Parse(); err != errEndedInTest {
		t.Errorf("ended with %v", err)
	}
	if most := maxPendingBytes/size + 1; q.Messages == 0 || q.Messages > most {
		t.Errorf("%d messages were routed, want at most %d", q.Messages, most)
	}
}

// TestOutboxOwed lets a client publish what no client takes until it is owed too much.
func TestOutboxOwed(t *testing.T) {
	nc, peer := net.Pipe()
	r := newRig(t, nc)
	r.open(1)
	returned := testfront.PublishWith(1, "", "nowhere", string(make([]byte, 100_000)), true, wire.Properties{})
	const messages = 2 * transport.MaxOwed / 100_000
	var fed atomic.Int64
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range messages {
			r.feed(returned)
			fed.Add(1)
		}
	}()
	testwait.Until(t, "held up", func() bool { return r.c.paused.Load() > 0 })
	if n := fed.Load(); n < transport.MaxOwed/100_200-1 || n > transport.MaxOwed/100_000+1 {
		t.Errorf("%d messages were returned to a client that does not read", n)
	}
	got := make(chan int64)
	go func() {
		n, _ := io.Copy(io.Discard, peer)
		got <- n
	}()
	<-done
	r.c.Out.Close(5 * time.Second)
	if n := testfront.InspectOutbox(r.c.Out).Owed; n != 0 {
		t.Errorf("%d bytes are owed at the end", n)
	}
	_ = nc.Close()
	if n := <-got; n < messages*100_000 {
		t.Errorf("got %d bytes", n)
	}
}
