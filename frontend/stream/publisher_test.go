package stream

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"math"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/wire10"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/frontend/amqp091"
)

func TestDeduplication(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	p := r.publisher("ref", "s")
	equal(t, p.want(ws.OK, ws.QuerySequence, "ref", "s").Uint64(), "0")
	p.put(0, "a", "b")
	reader := r.reader("s", first, nil)
	reader.expect("0=a 1=b")
	equal(t, reader.trailer.Load(), "13") // as in RabbitMQ 4.2.5
	p.put(1, "again", "c")
	p.put(100, "d")
	r.publisher("ref", "s").put(50, "late")
	r.publisher("", "s").put(50, "e")
	equal(t, p.want(ws.OK, ws.QuerySequence, "ref", "s").Uint64(), "100")
	r.reader("s", first, nil).expect("0=a 1=b 2=c 3=d 4=e")

	p.want(ws.PreconditionFailed, ws.DeclarePublisher, uint8(1), "ref", "s")
	p.want(ws.PreconditionFailed, ws.DeclarePublisher, uint8(0), "other", "s")
	p.want(ws.PreconditionFailed, ws.DeclarePublisher, uint8(1), strings.Repeat("r", 256), "s")
	p.want(ws.OK, ws.DeletePublisher, uint8(0))
	p.want(ws.NoPublisher, ws.DeletePublisher, uint8(0))
	must(t, p.Publish(0, 7, nil))
	p.expect("error:7:18")
	p.want(ws.OK, ws.DeclarePublisher, uint8(1), "ref", "s")
}

func gzipped(messages ...[]byte) ws.SubBatch {
	var plain []byte
	for _, m := range messages {
		plain = ws.AppendMessage(plain, m)
	}
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write(plain) // a buffer does not fail
	_ = w.Close()
	return ws.SubBatch{Compression: 1, Count: len(messages), Size: len(plain), Data: b.Bytes()}
}

// A bad sub-batch is refused alone, and takes no offset.
func TestSubBatches(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	p, good := r.publisher("", "s"), gzipped([]byte("a"), []byte("b"))
	for i, spoil := range []func(*ws.SubBatch){
		func(b *ws.SubBatch) { b.Count++ },
		func(b *ws.SubBatch) { b.Count-- },
		func(b *ws.SubBatch) { *b = ws.SubBatch{} },
		func(b *ws.SubBatch) { b.Size = math.MaxInt32 },
		func(b *ws.SubBatch) { b.Data = b.Data[:len(b.Data)/2] },
		func(b *ws.SubBatch) { b.Compression = 4 },
		func(b *ws.SubBatch) { b.Compression = 7 },
		func(b *ws.SubBatch) { b.Data = gzipped(make([]byte, 1<<20)).Data }, // far more than it claims
		func(b *ws.SubBatch) { *b = gzipped(make([]byte, 1<<20)) },          // above the size of a message
	} {
		bad := good
		spoil(&bad)
		p.raw(publishFrame(1, uint64(i), bad.Append(nil)))
		p.expect(fmt.Sprintf("error:%d:17", i))
	}
	p.raw(publishFrame(1, 20, good.Append(nil)))
	p.expect("confirm:20")
	p.put(21, "c")
	r.reader("s", first, nil).expect("0=a 1=b 2=c")
	equal(t, r.server.Stats().Messages[msgstat.Confirmed], "3")
}

// One frame can hold more than a record or a confirm does.
func TestLargeFrames(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	p, c := r.publisher("", "s"), r.reader("s", first, nil)
	messages := append(make([]string, 20_000), strings.Repeat("x", 20<<10), strings.Repeat("y", 300<<10), "z")
	p.put(0, messages[:20_001]...)
	p.put(0, messages[20_001:]...)
	for i, m := range messages {
		c.expect(fmt.Sprint(i, "=", m))
	}
}

func TestChunksOfABurstGrow(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	p := r.publisher("", "s")
	p.put(0, make([]string, 32+64+100)...)
	r.reader("s", ws.Start{Kind: ws.FromLast}, nil).expect("96=")
}

func TestConfirmsPrecedeTheEnd(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	for _, key := range []ws.Key{ws.DeletePublisher, ws.Close} {
		p := r.publisher("", "s")
		p.raw(ws.AppendFrame(ws.AppendPublish(nil, 0, 1, nil), key, uint32(99), uint32(0)))
		p.expect("confirm:1")
	}
}

func TestRefusalNamesEveryID(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	p := r.publisher("", "s")
	must(t, r.stop())
	p.raw(ws.AppendPublish(ws.AppendPublish(nil, 0, 9, nil), 0, 4, nil, nil))
	p.expect("error:9:6 error:4:6 error:5:6")
	equal(t, r.server.Stats().Messages[msgstat.Refused], "3")
}

// If id 3 or 4 were stored at first, the second id 2 would be confirmed as a duplicate.
func TestRefusalEndsNamedPublisher(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	p := r.publisher("ref", "s")
	p.put(1, "a")
	bad := append(ws.SubBatch{}.Append(nil), 0, 0, 0, 0, 0, 0, 0, 3)
	p.raw(ws.AppendPublish(publishFrame(1, 2, ws.AppendMessage(bad, nil)), 0, 4, nil))
	p.expect("error:2:17 gone:6:s")
	must(t, p.DeclarePublisher(0, "ref", "s"))
	p.put(2, "b", "c")
	r.reader("s", first, nil).expect("0=a 1=b 2=c")

	must(t, r.stop())
	must(t, p.Publish(0, 4, nil))
	p.expect("gone:6:s")
}

func (r *rig) amqpChannel() *amqp.Channel {
	conn, err := amqp.Dial("amqp://guest:guest@" + r.server.Addrs(amqp091.Service, false)[0].String())
	must(r.t, err)
	r.t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	must(r.t, err)
	return ch
}

func TestBetweenProtocols(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	p, ch := r.publisher("", "s"), r.amqpChannel()
	p.raw(publishFrame(1, 1, gzipped(wire10.AppendData(nil, []byte("a")), []byte("foreign")).Append(nil)))
	p.expect("confirm:1")
	must(t, ch.Qos(10, 0, false))
	deliveries, err := ch.Consume("s", "", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	must(t, err)
	for _, want := range []string{"0 /s a", "1 /s foreign"} {
		d := <-deliveries
		equal(t, fmt.Sprintf("%v %s/%s %s", d.Headers["x-stream-offset"], d.Exchange, d.RoutingKey, d.Body), want)
	}

	c := r.reader("s", ws.Start{Kind: ws.FromNext}, nil)
	must(t, ch.QueueBind("s", "the-key", "amq.direct", false, nil))
	for i, body := range []string{"small", strings.Repeat("large", 40_000)} {
		must(t, ch.Publish("amq.direct", "the-key", false, false, amqp.Publishing{Body: []byte(body)}))
		m, ok := strings.CutPrefix(c.next(), fmt.Sprint(2+i, "="))
		must(t, wire10.ParseMessage([]byte(m), new(wire10.Message)))
		if !ok || !strings.HasSuffix(m, body) || !strings.Contains(m, "amq.direct") || !strings.Contains(m, "the-key") {
			t.Errorf("got %.200q, want offset %d with its exchange, key and body", m, 2+i)
		}
	}
}

func TestPublishersOfAConnectionKeepTheirOrder(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	p := r.publisher("", "s")
	p.want(ws.OK, ws.DeclarePublisher, uint8(1), "", "s")
	var frames []byte
	for i := range byte(4) {
		frame := publishFrame(1, uint64(i), ws.AppendMessage(nil, []byte{'a' + i}))
		frame[8] = i % 2 // the publisher
		frames = append(frames, frame...)
	}
	p.raw(frames)
	r.reader("s", first, nil).expect("0=a 1=b 2=c 3=d")
}
