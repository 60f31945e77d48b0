package republish

import (
	"fmt"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
)

// heldQueue keeps what is published until it is answered.
type heldQueue struct {
	queue.Handle
	got []*queue.Publication
}

func (q *heldQueue) Publish(p *queue.Publication) { q.got = append(q.got, p) }

// A repetition waits for the message that came first, and is refused with it.
func TestRepetitionWaits(t *testing.T) {
	builder, target := routing.NewBuilder(), &heldQueue{}
	builder.PutVHost(&meta.VHost{Name: "/"})
	must(t, builder.PutExchange(&meta.Exchange{VHost: "/", Name: "x", Type: "fanout"}))
	must(t, builder.PutQueue(&meta.Queue{VHost: "/", Name: "q", ID: 1}, target))
	must(t, builder.PutBinding(meta.Binding{VHost: "/", Source: "x", Destination: "q"}))
	s := NewSender(Options{Routes: builder.Commit})
	seen := dedup.NewSequencer(dedup.Options{Header: "message_id"}, nil, 0, nil, nil)
	done := 0
	publish := func(ids ...string) *queue.Batch {
		batch := &queue.Batch{First: 1, Last: uint64(len(ids)), Complete: func(b *queue.Batch) { b.Completed = true }}
		batch.Add()
		p := &queue.Publication{Batch: batch}
		for _, id := range ids {
			p.Block.Append(&block.Record{Properties: (&wire.Properties{MessageID: id}).Append(nil)})
		}
		s.Forward("/", "x", seen, p, func() { done++ })
		return batch
	}
	first, second, third := publish("a", "b", "a"), publish("b", "c"), publish("a")
	if len(target.got) != 2 || target.got[0].Block.Count != 2 || target.got[1].Block.Count != 1 {
		t.Fatalf("%d publications, want one of a and b, and one of c", len(target.got))
	}
	target.got[1].Batch.Done()
	if first.Completed || second.Completed || third.Completed || done != 2 {
		t.Fatalf("answered before the first messages are safe; %d settled", done)
	}
	target.got[0].Batch.Refuse(target.got[0].Seqs[1]) // b
	target.got[0].Batch.Done()
	for i, batch := range []*queue.Batch{first, second, third} {
		if want := []string{"[2]", "[1]", "[]"}[i]; !batch.Completed || fmt.Sprint(batch.Refused()) != want {
			t.Errorf("batch %d: answered %v, %v refused, want %s", i, batch.Completed, batch.Refused(), want)
		}
	}
	publish("a", "b", "c")
	if n := len(target.got); n != 3 || target.got[2].Block.Count != 1 {
		t.Errorf("%d publications, want another one with b alone", n)
	}
}

// What waits for an exchange that was deleted is confirmed, as if no queue were bound.
func TestDeletedExchange(t *testing.T) {
	builder := routing.NewBuilder()
	s := NewSender(Options{Routes: builder.Commit})
	done, batch := false, &queue.Batch{First: 1, Last: 1, Complete: func(b *queue.Batch) { b.Completed = true }}
	batch.Add()
	p := &queue.Publication{Batch: batch}
	p.Block.Append(&block.Record{Properties: (&wire.Properties{}).Append(nil)})
	s.Forward("/", "x", dedup.NewSequencer(dedup.Options{Header: "message_id"}, nil, 0, nil, nil), p, func() { done = true })
	if !done || !batch.Completed || len(batch.Refused()) > 0 {
		t.Errorf("done: %t, answered: %t, refused: %v", done, batch.Completed, batch.Refused())
	}
}

// Queues get messages without the header BCC, by which they were routed.
func TestBlindCopies(t *testing.T) {
	builder, target := routing.NewBuilder(), &heldQueue{}
	builder.PutVHost(&meta.VHost{Name: "/"})
	must(t, builder.PutExchange(&meta.Exchange{VHost: "/", Name: "x", Type: "direct"}))
	must(t, builder.PutQueue(&meta.Queue{VHost: "/", Name: "q", ID: 1}, target))
	must(t, builder.PutBinding(meta.Binding{VHost: "/", Source: "x", Destination: "q", RoutingKey: "blind"}))
	s := NewSender(Options{Routes: builder.Commit})
	bcc := wire.Field{Name: "BCC", Value: wire.ArrayValue(wire.String("blind"))}
	p := &queue.Publication{}
	p.Block.Append(&block.Record{Envelope: []byte("e"), RoutingKey: []byte("k"), Properties: (&wire.Properties{Headers: wire.Table{bcc}}).Append(nil)})
	s.Forward("/", "x", dedup.NewSequencer(dedup.Options{Header: "message_id"}, nil, 0, nil, nil), p, func() {})
	if len(target.got) != 1 {
		t.Fatalf("%d publications, want 1", len(target.got))
	}
	var r block.Record
	_, err := block.Parse(target.got[0].Block.Records, nil, &r)
	must(t, err)
	properties, err := wire.ParseProperties(r.Properties)
	must(t, err)
	if len(properties.Headers) > 0 || string(r.Envelope) != "e" {
		t.Errorf("headers %v and envelope %q, want none and e", properties.Headers, r.Envelope)
	}
}
