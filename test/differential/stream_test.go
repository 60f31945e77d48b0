//go:build e2e

package differential

import (
	"bytes"
	"context"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/amqp/wirestream/client"
)

func (s *side) dialStream(o client.Options) *client.Conn {
	o.VHost, o.Timeout = s.vhost, patience
	return must(client.Open(context.Background(), s.dial(s.stream), o))
}

// publishStream sends one frame for each of two publishers. The first may exceed the frame size
// that the broker has announced.
func (g *generator) publishStream(stream string) {
	text, frames := "publish over stream to "+stream, [2][][]byte{}
	large := g.oneIn(8) && !g.omits("large frames")
	for i := range 3 {
		m := g.message10("stream")
		if large && i < 2 {
			m = amqp10.NewMessage(append(g.body("stream"), bytes.Repeat([]byte("."), 600<<10)...))
		}
		b := must(m.MarshalBinary())
		text, frames[i/2] = text+"\n"+show(received10(b).fields), append(frames[i/2], b)
	}
	g.add(text, func(s *side) {
		confirms := make(chan int, 3)
		c := s.dialStream(client.Options{Confirmed: func(_ uint8, ids []uint64) { confirms <- len(ids) }})
		defer c.Close()
		for i := range frames {
			check(c.DeclarePublisher(uint8(i), "", stream))
		}
		for i, messages := range frames {
			check(c.Publish(uint8(i), 1, messages...))
		}
		for n := 0; n < cap(confirms); {
			n += next(confirms)
		}
	})
}

func readStream(s *side, r reading) (list []received) {
	chunks := make(chan []byte, r.count)
	c := s.dialStream(client.Options{Delivered: func(_ uint8, _ wirestream.Chunk, entries []byte) { chunks <- bytes.Clone(entries) }})
	defer c.Close()
	check(c.Subscribe(0, r.queue, wirestream.Start{Kind: wirestream.FromFirst}, uint16(r.count), nil))
	for r.wantsMore(list) {
		for entries := (wirestream.Reader{Rest: next(chunks)}); len(entries.Rest) > 0; {
			list = append(list, received10(entries.Entry().Message()))
		}
	}
	return list
}

// askStream sends requests of the stream protocol, of which most must fail.
func (g *generator) askStream(stream string) {
	g.add("send wrong requests over stream about "+stream, func(s *side) {
		c := s.dialStream(client.Options{})
		defer c.Close()
		s.facts.note("stream answer", object{
			"subscribe":        c.Subscribe(0, "absent", wirestream.Start{Kind: wirestream.FromFirst}, 1, nil),
			"unsubscribe":      c.Do(wirestream.Unsubscribe, uint8(9)),
			"publisher":        c.DeclarePublisher(0, "", "absent"),
			"delete publisher": c.Do(wirestream.DeletePublisher, uint8(9)),
			"offset":           c.Do(wirestream.QueryOffset, "nobody", stream),
			"sequence":         c.Do(wirestream.QuerySequence, "nobody", stream),
			"create":           c.Do(wirestream.Create, stream, map[string]string{"max-age": "1h"}),
			"delete":           c.Do(wirestream.Delete, "absent"),
		})
	})
}
