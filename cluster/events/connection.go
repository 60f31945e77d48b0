package events

import (
	"context"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Connection describes a client connection in events.
type Connection struct {
	ID                uint64 // unique on the node
	Node, VHost, User string

	announced atomic.Pointer[wire.Table] // the headers of connection.created, once that is published
}

// name returns the connection's name in events.
func (c *Connection) name() string {
	if headers := c.announced.Load(); headers != nil {
		name, _ := headers.Get("name")
		return name.Str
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

// Authenticated publishes the outcome of a login; refused is nil on success. details, if not nil,
// describes the connection.
func (p *Publisher) Authenticated(user string, refused error, details func() wire.Table) {
	if !p.Listening() {
		return
	}
	headers := merged(wire.Table{textField("name", user), actorField(user)}, details)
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
	headers := merged(c.headers("name"), details).Set("connected_at", wire.Int64(time.Now().UnixMilli()))
	c.announced.Store(new(slices.Clip(headers)))
	p.publish("connection.created", headers)
}

// ConnectionClosed publishes connection.closed if connection.created was published.
func (p *Publisher) ConnectionClosed(c *Connection) {
	if headers := c.announced.Load(); headers != nil && p.Listening() {
		p.publish("connection.closed", *headers)
	}
}

// Report publishes an event of a channel or a consumer of c. It calls details only if there are
// listeners.
func (p *Publisher) Report(c *Connection, key string, details func() wire.Table) {
	if p.Listening() {
		p.publish(key, merged(c.headers("connection"), details))
	}
}

// merged returns headers with those of details, which may be nil.
func merged(headers wire.Table, details func() wire.Table) wire.Table {
	if details != nil {
		for _, f := range details() {
			headers = headers.Set(f.Name, f.Value)
		}
	}
	return headers
}

type detailsKey struct{}

// WithDetails returns the context for a login, whose event gets the headers of details.
func WithDetails(ctx context.Context, details func() wire.Table) context.Context {
	return context.WithValue(ctx, detailsKey{}, details)
}

// DetailsIn returns the argument of WithDetails, or nil.
func DetailsIn(ctx context.Context) func() wire.Table {
	details, _ := ctx.Value(detailsKey{}).(func() wire.Table)
	return details
}
