package frontend

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/events"
)

// The headers of events have RabbitMQ's names. Where RabbitMQ relates events by the id of a
// process, they have the name of the connection or the channel.

// endpoints returns the headers that logins and connections share.
func (c *Conn) endpoints(mechanism string) wire.Table {
	t := wire.Table{
		{Name: "protocol", Value: wire.String(c.names.Term)},
		{Name: "ssl", Value: wire.Bool(c.TLS != nil)},
		{Name: "auth_mechanism", Value: wire.String(mechanism)},
	}
	if c.TLS != nil {
		t = t.Set("ssl_protocol", wire.String(c.TLS.Version)).Set("ssl_cipher", wire.String(c.TLS.Cipher)).
			Set("peer_cert_subject", wire.String(c.TLS.Subject()))
	}
	for _, end := range []struct{ prefix, address string }{{"peer_", c.Peer.String()}, {"", c.Local.String()}} {
		if host, port, err := net.SplitHostPort(end.address); err == nil {
			n, _ := strconv.ParseInt(port, 10, 64)
			t = t.Set(end.prefix+"host", wire.String(host)).Set(end.prefix+"port", wire.Int64(n))
		}
	}
	return t
}

// loginContext describes the connection to the event of its login, and ends with the connection.
func (c *Conn) loginContext(mechanism string) context.Context {
	return events.WithDetails(untilEnd{context.Background(), c.interrupt}, func() wire.Table {
		return c.endpoints(mechanism).Set("connection_name", wire.String(c.title())).Set("connection_type", wire.String("network"))
	})
}

// announcement returns the headers of connection.created.
func (c *Conn) announcement() wire.Table {
	properties, _ := wire.ParseTable(c.properties) // SetProperties has encoded them
	t := append(wire.Table{
		{Name: "name", Value: wire.String(c.title())},
		{Name: "pid", Value: wire.String(c.title())},
		{Name: "type", Value: wire.String("network")},
		{Name: "channel_max", Value: wire.Int64(int64(c.ChannelMax))},
		{Name: "frame_max", Value: wire.Int64(int64(c.FrameMax))},
		{Name: "timeout", Value: wire.Int64(int64(c.Heartbeat / time.Second))},
		{Name: "client_properties", Value: wire.TableValue(properties)},
	}, c.endpoints(c.mechanism)...)
	if c.Name != "" {
		t = t.Set("user_provided_name", wire.String(c.Name))
	}
	return t
}

func (ch *Channel) eventName() wire.Value {
	return wire.String(fmt.Sprintf("%s (%d)", ch.c.title(), ch.id))
}

// report publishes channel.created or channel.closed. It does not block.
func (ch *Channel) report(key string) {
	ch.c.Access.Report(key, func() wire.Table {
		t := wire.Table{
			{Name: "connection", Value: wire.String(ch.c.title())},
			{Name: "name", Value: ch.eventName()},
			{Name: "pid", Value: ch.eventName()},
			{Name: "number", Value: wire.Int64(int64(ch.id))},
		}
		if key == "channel.closed" && ch.c.LikeRabbitMQ() {
			t = t.Set("consumer_count", wire.Int64(int64(ch.cancelled)))
		}
		return t
	})
}

// report publishes consumer.created or consumer.deleted, unless c has never started. del.mu is held.
func (c *Consumer) report(key string) {
	if !c.started {
		return
	}
	c.del.c.Access.Report(key, func() wire.Table {
		arguments, _ := wire.ParseTable(c.arguments) // Consume has encoded them
		return wire.Table{
			{Name: "connection", Value: wire.String(c.del.c.title())},
			{Name: "channel", Value: c.del.ch.eventName()},
			{Name: "queue", Value: wire.String(c.queue)},
			{Name: "consumer_tag", Value: wire.String(c.Tag)},
			{Name: "exclusive", Value: wire.Bool(c.Exclusive)},
			{Name: "ack_required", Value: wire.Bool(!c.NoAck)},
			{Name: "prefetch_count", Value: wire.Int64(int64(c.Prefetch))},
			{Name: "arguments", Value: wire.TableValue(arguments)},
		}
	})
}

// unlist frees a tag, and reports the end of its consumer, if it has one. mu is held.
func (d *Deliveries) unlist(tag string) {
	if c := d.consumers[tag]; c != nil {
		delete(d.consumers, tag)
		c.unlisted.Store(true)
		_ = d.c.Cluster.CountConsumers(-1) // only a start can fail
		d.c.Cluster.Charge(-c.charged)
		c.report("consumer.deleted")
	}
}
