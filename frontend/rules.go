package frontend

import (
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
)

// Rules are the settings for clients that may change while a server runs.
type Rules struct {
	// MaxConsumers bounds those of a channel of AMQP 0-9-1. Negative: no limit.
	MaxConsumers int
	// MaxSessions and MaxLinks bound those of a connection and of a session of AMQP 1.0. 0: the default.
	MaxSessions, MaxLinks int
	// Prefetch is the prefetch limit of a channel of AMQP 0-9-1 before basic.qos.
	Prefetch uint16
	Stamps   Stamps
}

// Rules returns the rules in force.
func (c *Conn) Rules() Rules {
	if c.opts.Rules == nil {
		return Rules{MaxConsumers: -1}
	}
	return c.opts.Rules()
}

// LikeRabbitMQ reports whether the setting amqp.like_rabbitmq is in force. It never blocks.
func (c *Conn) LikeRabbitMQ() bool { return c.opts.LikeRabbitMQ != nil && c.opts.LikeRabbitMQ() }

// CheckRoom fails with 530 if the channel has Rules.MaxConsumers.
func (d *Deliveries) CheckRoom() error {
	limit := d.c.Rules().MaxConsumers
	d.mu.Lock()
	defer d.mu.Unlock()
	n := len(d.consumers)
	if d.reply != nil {
		n++
	}
	if limit >= 0 && n >= limit {
		return wire.Errorf(wire.NotAllowed, "reached maximum (%d) of consumers per channel", limit)
	}
	return nil
}

// Limited returns p for listeners that together have at most limit() open connections, or any
// number if that is negative.
func Limited(p Protocol, limit func() int) Protocol { return &limited{Protocol: p, limit: limit} }

type limited struct {
	Protocol
	limit func() int
	open  atomic.Int64
}

func (p *limited) NewClient(c *Conn) Client {
	c.limited = p
	return p.Protocol.NewClient(c)
}

// admit counts a connection until leave, unless there are too many. p may be nil in both.
func (p *limited) admit() error {
	if p == nil {
		return nil
	}
	if n, limit := p.open.Add(1), p.limit(); limit >= 0 && n > int64(limit) {
		p.leave()
		return wire.Errorf(wire.NotAllowed, "connection refused: %s connection limit (%d) is reached", p.Names().Service, limit).
			Because(wire.ErrLimit)
	}
	return nil
}

func (p *limited) leave() {
	if p != nil {
		p.open.Add(-1)
	}
}

// ObeyedArguments returns those arguments of a consumer that are to be checked and applied.
func (c *Conn) ObeyedArguments(queue string, args wire.Table) wire.Table {
	if len(args) == 0 || !c.LikeRabbitMQ() {
		return args
	}
	kept, ignored := cluster.TolerateConsumeArguments(args)
	if len(ignored) > 0 {
		c.Log.Warn("invalid arguments of a consumer are ignored", "vhost", c.VHost, "queue", queue, "arguments", ignored)
	}
	return kept
}
