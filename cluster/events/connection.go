package events

import (
	"strconv"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Connection describes a client connection in events.
type Connection struct {
	ID                uint64 // unique on the node
	Node, VHost, User string

	announced atomic.Pointer[string] // its name, nil until connection.created has been published
}

// name returns the connection's name in events.
func (c *Connection) name() string {
	if name := c.announced.Load(); name != nil {
		return *name
	}
	return strconv.FormatUint(c.ID, 10)
}

// headers returns the headers common to a connection's events, with its name under nameField.
func (c *Connection) headers(nameField string) wire.Table {
	return wire.Table{
		textField(nameField, c.name()),
		textField("node", c.Node),
		textField("vhost", c.VHost),
		textField("user", c.User),
		actorField(c.User),
	}
}

// Authenticated publishes the outcome of a login; refused is nil on success.
func (p *Publisher) Authenticated(user string, refused error) {
	if !p.Listening() {
		return
	}
	headers := wire.Table{textField("name", user), actorField(user)}
	if refused != nil {
		p.publish("user.authentication.failure", append(headers, textField("error", refused.Error())))
		return
	}
	p.publish("user.authentication.success", headers)
}

// ConnectionCreated publishes connection.created. details, if not nil, returns further headers. It
// is called only if there are listeners.
func (p *Publisher) ConnectionCreated(c *Connection, details func() wire.Table) {
	if !p.Listening() {
		return
	}
	var more wire.Table
	if details != nil {
		more = details()
	}
	name := c.name()
	if v, ok := more.Get("name"); ok && v.Kind == wire.KindString {
		name = v.Str
	}
	c.announced.Store(&name)
	headers := c.headers("name")
	for _, f := range more {
		headers = headers.Set(f.Name, f.Value)
	}
	headers = headers.Set("connected_at", wire.Int64(time.Now().UnixMilli()))
	p.publish("connection.created", headers)
}

// ConnectionClosed publishes connection.closed if connection.created was published.
func (p *Publisher) ConnectionClosed(c *Connection) {
	if c.announced.Load() != nil && p.Listening() {
		p.publish("connection.closed", c.headers("name"))
	}
}

// ChannelCreated publishes channel.created.
func (p *Publisher) ChannelCreated(c *Connection) { p.channel("channel.created", c) }

// ChannelClosed publishes channel.closed.
func (p *Publisher) ChannelClosed(c *Connection) { p.channel("channel.closed", c) }

func (p *Publisher) channel(key string, c *Connection) {
	if p.Listening() {
		p.publish(key, c.headers("connection"))
	}
}
