package stream

import (
	"testing"
	"time"

	ws "github.com/brokerd/brokerd/amqp/wirestream"
)

func at(offset int64) ws.Start { return ws.Start{Kind: ws.FromOffset, Value: offset} }

func TestStartPositions(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	p := r.publisher("", "s")
	stats := func() map[string]int64 {
		m, a := map[string]int64{}, p.want(ws.OK, ws.Stats, "s")
		for range a.Count(10) {
			name := a.Text()
			m[name] = int64(a.Uint64())
		}
		return m
	}
	equal(t, stats(), "map[committed_chunk_id:-1 committed_offset:-1 first_chunk_id:-1 last_chunk_id:-1]")
	p.put(0, "a", "b")
	p.put(2, "c", "d")
	equal(t, stats(), "map[committed_chunk_id:2 committed_offset:3 first_chunk_id:0 last_chunk_id:2]")

	second := r.dial()
	equal(t, second.want(ws.OK, ws.CommandVersions, uint32(1), ws.Deliver, uint16(1), uint16(2)).Count(6), "19")
	must(t, second.Subscribe(0, "s", first, 1, nil))
	second.expect("0=a 1=b committed:2")

	readers := map[*peer]string{}
	for from, want := range map[ws.Start]string{
		first: "0=a", at(-1): "0=a", at(1): "1=b", at(5): "4=e", {Kind: ws.FromLast}: "2=c", {Kind: ws.FromNext}: "4=e",
		{Kind: ws.FromTime, Value: 1}: "0=a", {Kind: ws.FromTime, Value: time.Now().Add(time.Hour).UnixMilli()}: "4=e",
	} {
		readers[r.reader("s", from, nil)] = want
	}
	p.put(4, "e", "f")
	for c, want := range readers {
		c.expect(want)
	}
}

func TestCredit(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	p, c := r.publisher("", "s"), r.dial()
	must(t, c.Subscribe(0, "s", first, 0, nil))
	c.want(ws.SubscriptionExists, ws.Subscribe, uint8(0), "s", first, uint16(1))
	p.put(0, "a", "b")
	p.put(2, "c")
	for _, chunk := range []string{"0=a 1=b", "2=c"} {
		c.quiet("s")
		must(t, c.Credit(0, 1))
		c.expect(chunk)
	}
	c.want(ws.OK, ws.Unsubscribe, uint8(0))
	c.want(ws.NoSubscription, ws.Unsubscribe, uint8(0))
	must(t, c.Credit(0, 1))
	c.expect("credit:4:0")
}

func TestFilters(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	p := r.publisher("", "s")
	for _, value := range []string{"\x00\x01a", "\x00\x01b", "\xff\xff", "\x00\x01c"} {
		p.raw(publishFrame(2, 0, ws.AppendMessage([]byte(value), []byte(value[2:]))))
		p.expect("confirm:0")
	}
	r.reader("s", first, texts{"filter.0": "a", "filter.1": "c"}).expect("0=a 3=c")
	r.reader("s", first, texts{"filter.0": "c", "match-unfiltered": "true"}).expect("2= 3=c")
}

func TestStoredOffsets(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	c := r.dial()
	c.want(ws.NoOffset, ws.QueryOffset, "name", "s")
	must(t, c.Send(ws.StoreOffset, "name", "missing", uint64(1)))
	c.want(ws.NoStream, ws.QueryOffset, "name", "missing")
	for offset := uint64(500); offset >= 3; offset-- {
		must(t, c.Send(ws.StoreOffset, "name", "s", offset))
	}
	equal(t, c.want(ws.OK, ws.QueryOffset, "name", "s").Uint64(), "3")
	must(t, c.Send(ws.StoreOffset, "name", "s", uint64(0)))
	c.want(ws.OK, ws.Close, ws.OK, "")
	equal(t, r.dial().want(ws.OK, ws.QueryOffset, "name", "s").Uint64(), "0")
}

func (p *peer) answer(update uint32, from ws.Start) {
	must(p.t, p.Send(ws.ConsumerUpdate|ws.Response, update, ws.OK, from))
}

var group = texts{"single-active-consumer": "true", "name": "g", "super-stream": "super"}

func TestSingleActiveConsumer(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	r.dial().want(ws.PreconditionFailed, ws.Subscribe, uint8(0), "s", first, uint16(1), texts{"single-active-consumer": "true"})
	r.publisher("", "s").put(0, "a", "b")
	a, b := r.reader("s", first, group), r.reader("s", first, group)
	a.expect("update:1:true")
	a.quiet("s")
	a.answer(1, at(1))
	a.expect("1=b")
	b.quiet("s")
	a.Abort()
	b.expect("update:1:true")
	b.answer(1, ws.Start{})
	b.expect("0=a 1=b")
}

// The second member takes over the second partition, once the first has stored its offset.
func TestPartitionHandover(t *testing.T) {
	t.Parallel()
	r := start(t, Options{})
	r.dial().want(ws.OK, ws.CreateSuperStream, "super", []string{"p0", "p1"}, []string{"0", "1"})
	p, a := r.publisher("", "p1"), r.reader("p1", first, group)
	a.expect("update:1:true")
	a.answer(1, first)
	p.put(0, "a")
	a.expect("0=a")
	b := r.reader("p1", first, group)
	a.expect("update:2:false")
	p.put(1, "b")
	b.quiet("p1")
	must(t, a.Send(ws.StoreOffset, "g", "p1", uint64(0)))
	a.answer(2, ws.Start{})
	b.expect("update:1:true")
	b.answer(1, at(1+int64(b.want(ws.OK, ws.QueryOffset, "g", "p1").Uint64())))
	b.expect("1=b")
	a.quiet("p1")
	b.want(ws.OK, ws.Unsubscribe, uint8(0))
	a.expect("update:3:true")
}

func TestUnansweredUpdate(t *testing.T) {
	t.Parallel()
	r := start(t, Options{UpdateTimeout: time.Millisecond})
	for range 2 {
		c := r.reader("s", first, group)
		c.expect("update:1:true")
		_ = c.closed()
	}
}
