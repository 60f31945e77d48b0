package migrate

import (
	"context"
	"fmt"

	"github.com/brokerd/brokerd/amqp/wire"
)

// RabbitMQ cannot put a message into one queue under the name of the exchange that has routed it here. A
// return exchange is a fanout exchange there that leads only to that queue, so that the message at least
// keeps its routing key. Applications may publish a message again to the exchange that it names. Return
// exchanges therefore outlast the migration, and then lead to the exchanges that they stand for.

// returnExchange names the return exchange for the messages of an original one, and notes that
// declareReturns has to declare it.
func (c *forwarder) returnExchange(original string) string {
	if c.returns[original] == "" {
		if c.returns == nil {
			c.returns = make(map[string]string)
		}
		// Those of an earlier migration lead elsewhere by now, so the name depends on the ID.
		id := c.r.spec.ID
		if c.r.spec.Resumed > 0 {
			id = fmt.Sprint(id, ".", c.r.spec.Resumed)
		}
		c.returns[original] = fmt.Sprintf("%s%x", returnPrefix(original), idOf(id, c.Name, original))
		c.undeclared = append(c.undeclared, original)
	}
	return c.returns[original]
}

func (c *forwarder) declareReturns(ctx context.Context) error {
	for ; len(c.undeclared) > 0; c.undeclared = c.undeclared[1:] {
		original := c.undeclared[0]
		if err := c.r.extendRights(ctx, name{c.VHost, original}, c.returns[original]); err != nil {
			return err
		}
		x := &wire.ExchangeDeclare{Exchange: c.returns[original], Type: "fanout", Durable: true, AutoDelete: true,
			Arguments: wire.Table{{Name: headerExchange, Value: wire.String(original)}}}
		if _, err := c.r.pool.call(ctx, c.connKey(there), x, &wire.QueueBind{Queue: c.destination.Queue, Exchange: x.Exchange}); err != nil {
			return err
		}
	}
	return nil
}

// redirectReturns makes the return exchanges lead to their originals, with which they are then deleted.
// No message may be in flight. One whose original takes no publishes goes on leading to its queue.
func (p *pool) redirectReturns(ctx context.Context, remote *survey) error {
	for _, b := range remote.bindings {
		x := remote.exchanges[name{b.vhost, b.source}]
		if x == nil || !isOwn(b.source) || b.toExchange || isOwn(b.destination) || !p.spec.chosen(b.vhost) {
			continue
		}
		stands, _ := x.Arguments.Get(headerExchange)
		original := remote.exchanges[name{b.vhost, stands.Str}]
		if original == nil || original.Internal || !mirrored(stands.Str) {
			continue
		}
		if _, err := p.call(ctx, connKey{side: there, vhost: b.vhost},
			&wire.ExchangeBind{Source: b.source, Destination: stands.Str},
			&wire.QueueUnbind{Exchange: b.source, Queue: b.destination}); err != nil {
			return err
		}
	}
	return nil
}
