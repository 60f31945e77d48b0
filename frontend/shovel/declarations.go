package shovel

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/link"
)

// parseDeclarations reads the methods that an end sends each time it connects.
func parseDeclarations(outer *link.Fields, key string) (list []wire.Method) {
	items, ok := outer.Value(key).([]any)
	if !ok && outer.Has(key) {
		outer.Fail(key, "a list")
	}
	for _, item := range items {
		text, _ := json.Marshal(item) // it was decoded from JSON
		f := link.ReadFields(Component, text)
		switch arguments := f.Table("arguments"); f.Text("method") {
		case "queue.declare":
			m := &wire.QueueDeclare{Queue: f.Name("queue"), Passive: f.Bool("passive"), Durable: f.Bool("durable"),
				AutoDelete: f.Bool("auto_delete"), Arguments: arguments}
			if list = append(list, m); m.Queue == "" {
				f.Fail("queue", "a name")
			}
		case "exchange.declare":
			list = append(list, &wire.ExchangeDeclare{Exchange: f.Name("exchange"), Type: cmp.Or(f.Name("type"), "direct"), Passive: f.Bool("passive"),
				Durable: f.Bool("durable"), AutoDelete: f.Bool("auto_delete"), Internal: f.Bool("internal"), Arguments: arguments})
		case "queue.bind":
			list = append(list, &wire.QueueBind{Queue: f.Name("queue"), Exchange: f.Name("exchange"), RoutingKey: f.Name("routing_key"), Arguments: arguments})
		case "exchange.bind":
			list = append(list, &wire.ExchangeBind{Destination: f.Name("destination"), Source: f.Name("source"), RoutingKey: f.Name("routing_key"), Arguments: arguments})
		default:
			f.Fail("method", "queue.declare, exchange.declare, queue.bind or exchange.bind")
		}
		if err := f.Err(); err != nil {
			outer.Fail(key, "valid declarations ("+err.Error()+")")
		}
	}
	return list
}

// declare sends the declarations of e. Bindings without a queue wait for a second call, which names
// the queue that the shovel reads and sends only those.
func (e *end) declare(ctx context.Context, c link.Conn, read string) error {
	for _, m := range e.declarations {
		bind, ok := m.(*wire.QueueBind)
		if waits := ok && bind.Queue == ""; waits != (read != "") {
			continue
		} else if waits {
			named := *bind
			named.Queue, m = read, &named
		}
		if _, err := c.Call(ctx, m); err != nil {
			return err
		}
	}
	return nil
}
