package republish

import (
	"bytes"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
)

func delayedMessage(headers ...wire.Field) queue.DeadLetter {
	r := block.Record{RoutingKey: []byte("k"), Properties: (&wire.Properties{Headers: headers, Expiration: "10"}).Append(nil)}
	var b block.Block
	b.Append(&r)
	return queue.DeadLetter{Record: b.Records}
}

func TestRouteDue(t *testing.T) {
	q := parsingQueue{t: t}
	b := routing.NewBuilder()
	b.PutVHost(&meta.VHost{Name: "/"})
	inner := wire.Table{{Name: exchange.DelayedTypeArgument, Value: wire.String("direct")}}
	must(t, b.PutExchange(&meta.Exchange{VHost: "/", Name: "late", Type: exchange.Delayed, Arguments: inner.Encode()}))
	must(t, b.PutQueue(&meta.Queue{VHost: "/", Name: "q", ID: 1}, &q))
	must(t, b.PutBinding(meta.Binding{VHost: "/", Source: "late", Destination: "q", RoutingKey: "k"}))
	d := NewSender(Options{
		Routes:   func() *routing.Snapshot { return b.Commit() },
		Stopping: func() bool { return false },
		Logger:   slog.New(slog.DiscardHandler),
	})
	done := 0
	l := &queue.DeadLetterBatch{Records: []queue.DeadLetter{delayedMessage(wire.Field{Name: "x-delay", Value: wire.Int32(20)}), delayedMessage()}, Done: func() { done++ }}
	var shelved atomic.Bool
	d.RouteDue("/", "late", l, &shelved)
	if done != 1 || len(q.got) != 2 {
		t.Fatalf("done %d times with %d messages, want once with 2", done, len(q.got))
	}
	for i, want := range []int64{-20, 0} {
		p, err := wire.ParseProperties(q.got[i].Properties)
		must(t, err)
		if v, _ := p.Headers.Get("x-delay"); v.Int != want || q.got[i].Deadline != q.got[i].Arrived+10 {
			t.Errorf("message %d: x-delay %d, want %d; expires %d ms after its arrival, want 10", i, v.Int, want, q.got[i].Deadline-q.got[i].Arrived)
		}
	}
	d.RouteDue("/", "deleted", l, &shelved)
	if done != 2 || len(q.got) != 2 {
		t.Errorf("messages of an exchange that was deleted: done %d times, %d messages", done, len(q.got))
	}
	shelved.Store(true)
	kept := false
	l.Failed = func(bool) { kept = true }
	d.RouteDue("/", "deleted", l, &shelved)
	if done != 2 || !kept {
		t.Error("messages that fall due during the deletion are not left to undo")
	}
}

// TestDelayIsTurned: messages come with their delay as it was given, below zero.
func TestDelayIsTurned(t *testing.T) {
	for _, c := range []struct{ sent, want wire.Value }{
		{wire.Int32(5000), wire.Int32(-5000)},
		{wire.Int64(5000), wire.Int64(-5000)},
		{wire.Value{Kind: wire.KindUint16, Int: 5000}, wire.Int64(-5000)},
		{wire.Double(5000.5), wire.Double(-5000.5)},
		{wire.String("5000"), wire.String("-5000")},
		{wire.String("+5000"), wire.String("-5000")},
	} {
		stored := wire.Properties{Headers: wire.Table{{Name: "x-delay", Value: c.sent}, {Name: "a", Value: wire.Void()}}}
		m, err := due(stored.Append(nil))
		must(t, err)
		want := wire.Properties{Headers: wire.Table{{Name: "x-delay", Value: c.want}, {Name: "a", Value: wire.Void()}}}
		if !bytes.Equal(m.Properties, want.Append(nil)) || exchange.Delay(m.view.Headers) != 0 {
			t.Errorf("%+v: got %q, want %q", c.sent, m.Properties, want.Append(nil))
		}
	}
}
