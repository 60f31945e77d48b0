package republish

import (
	"log/slog"
	"strings"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/clock"
)

// Router routes messages that are due. All fields must be set. It has no state, and is safe for concurrent use.
type Router struct {
	// Routes returns the current routes.
	Routes func() *routing.Snapshot
	Sender *Sender
	Logger *slog.Logger
}

// Route routes what the store of an exchange gives up, because it is due. It is called by the runner of the store and does not wait. The
// store keeps the messages in the log until every target has them for good; if there is just one, they move in one transaction.
func (d *Router) Route(vhost, name string, l *queue.DeadLetterBatch) {
	v := d.Routes().VHost(vhost)
	if v == nil || v.Exchange(name) == nil {
		l.Done()
		return
	}
	to, known := d.Sender.Addressee(v, l)
	if !known {
		return
	}
	x := v.Exchange(name)
	now := clock.Now()
	out := d.Sender.Outgoing(l)
	for i, letter := range l.Records {
		var r block.Record
		var m Message
		_, err := block.Parse(letter.Record, letter.Tail, &r)
		if err == nil {
			m, err = due(r.Properties)
		}
		if err != nil {
			d.Logger.Error("a delayed message could not be routed", "vhost", vhost, "exchange", name, "error", err)
			continue
		}
		m.Renew(&r, now)
		if to != nil {
			out.Add(to, &r, i, false)
			continue
		}
		targets, _ := v.RouteMessage(nil, x, m.Routing(r.RoutingKey))
		for _, t := range targets {
			if !Later(t, l, i) {
				out.Add(t, &r, i, len(targets) == 1)
			}
		}
	}
	d.Sender.Send(out, l)
}

// due returns a message that was delayed until now: its header x-delay becomes negative, as in RabbitMQ's plugin, so that it is not
// delayed again.
func due(stored []byte) (Message, error) {
	p, err := wire.ParseProperties(stored)
	if err != nil {
		return Message{}, err
	}
	for i := range p.Headers {
		if f := &p.Headers[i]; f.Name == exchange.DelayHeader {
			f.Value = negative(f.Value)
		}
	}
	return Read(p.Append(nil))
}

// negative returns the delay v, which is greater than 0, with its sign turned. Its type stays if it has negative numbers.
func negative(v wire.Value) wire.Value {
	if v.Kind == wire.KindString {
		return wire.String("-" + strings.TrimPrefix(v.Str, "+"))
	}
	switch v.Kind { // the kinds whose negative fits
	case wire.KindFloat, wire.KindDouble:
		v.Float = -v.Float
		return v
	case wire.KindInt8, wire.KindInt16, wire.KindInt32, wire.KindInt64:
		v.Int = -v.Int
		return v
	}
	return wire.Int64(-v.Int)
}
