package frontend

import (
	"bytes"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/diskroom"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/invariant"
)

// The firehose (docs/behaviour.md 22.1): while tracing is on in a vhost, a copy of every message
// that is published or delivered goes to the exchange traceExchange, with the routing key
// publish.<exchange> or deliver.<queue>. The body is the message's; all else that is known is in
// the headers.

const traceExchange = "amq.rabbitmq.trace"

// tracedMessage is a message that was published or delivered.
type tracedMessage struct {
	key        string // routing key of the copy
	channel    uint16
	exchange   []byte
	routingKey []byte
	further    [][]byte // CC and BCC keys
	properties []byte
	body       []byte
	more       wire.Table // extra headers of the copy
}

// firehose returns the routing state of the vhost if tracing is on, else nil.
func (c *Conn) firehose() *routing.VHost {
	if v := c.Access.Routes(); v != nil && v.Def.Tracing {
		return v
	}
	return nil
}

// tracedCopy is a firehose copy and its target queue.
type tracedCopy struct {
	to *routing.Queue
	*queue.Publication
}

// publishCopies leaves out those for which the disks have no room. They can wait nowhere, and the copies
// of deliveries would take the space that the acknowledgements need.
func (s *Server) publishCopies(list []tracedCopy) {
	for _, c := range list {
		if !s.rations.disk.Hopeless(diskroom.DemandOf(c.to.Def, c.Block.Size(), false)) {
			c.to.Handle.Publish(c.Publication)
		}
	}
}

// copies makes the copies of a message. Copies are not traced themselves.
func (c *Conn) copies(v *routing.VHost, s *tracedMessage) (list []tracedCopy) {
	x := v.Exchange(traceExchange)
	if x == nil || x.Bindings() == 0 || string(s.exchange) == traceExchange {
		return nil
	}
	key := []byte(s.key)
	key = key[:min(len(key), maxRoutingKey)]
	headers := c.traceHeaders(s)
	targets, _ := v.RouteMessage(nil, x, &exchange.Message{Key: key, Headers: headers.Encode()})
	if len(targets) == 0 {
		return nil
	}
	rec := block.Record{
		Arrived:    c.Clock().Now(),
		Exchange:   []byte(traceExchange),
		RoutingKey: key,
		Properties: (&wire.Properties{Headers: headers}).Append(nil),
		Body:       s.body,
	}
	inRecord := rec.Len()
	if len(rec.Body) >= block.LargeBody {
		inRecord -= len(rec.Body)
		rec.Body = bytes.Clone(rec.Body)
	}
	for _, q := range targets {
		p := &queue.Publication{Block: block.Block{Records: block.GetArena(inRecord)}, Flow: &c.flow}
		p.Block.Append(&rec)
		c.flow.add(p.Block.Size())
		list = append(list, tracedCopy{q, p})
	}
	return list
}

const maxRoutingKey = 255 // bytes

// traceHeaders returns the headers of a copy, by RabbitMQ's names.
func (c *Conn) traceHeaders(s *tracedMessage) wire.Table {
	keys := wire.ArrayValue(wire.String(string(s.routingKey)))
	for _, k := range s.further {
		keys.Array = append(keys.Array, wire.String(string(k)))
	}
	return append(wire.Table{
		{Name: "exchange_name", Value: wire.String(string(s.exchange))},
		{Name: "routing_keys", Value: keys},
		{Name: "properties", Value: wire.TableValue(propertyTable(s.properties))},
		{Name: "node", Value: wire.String(c.opts.NodeID)},
		{Name: "vhost", Value: wire.String(c.VHost)},
		{Name: "connection", Value: wire.String(c.title())},
		{Name: "channel", Value: wire.Int32(int32(s.channel))},
		{Name: "user", Value: wire.String(c.UserName())},
	}, s.more...)
}

// propertyTable returns the properties that are there as a table, by RabbitMQ's names.
func propertyTable(raw []byte) wire.Table {
	p, err := wire.ParseProperties(raw)
	if err != nil {
		invariant.Broken("a traced message has no properties", err) // they were checked when the message came in
		return nil
	}
	t := wire.Table{}
	for _, f := range []struct {
		flag  wire.PropertyFlag
		name  string
		value wire.Value
	}{
		{wire.FlagContentType, "content_type", wire.String(p.ContentType)},
		{wire.FlagContentEncoding, "content_encoding", wire.String(p.ContentEncoding)},
		{wire.FlagHeaders, "headers", wire.TableValue(p.Headers)},
		{wire.FlagDeliveryMode, "delivery_mode", wire.Int32(int32(p.DeliveryMode))},
		{wire.FlagPriority, "priority", wire.Int32(int32(p.Priority))},
		{wire.FlagCorrelationID, "correlation_id", wire.String(p.CorrelationID)},
		{wire.FlagReplyTo, "reply_to", wire.String(p.ReplyTo)},
		{wire.FlagExpiration, "expiration", wire.String(p.Expiration)},
		{wire.FlagMessageID, "message_id", wire.String(p.MessageID)},
		{wire.FlagTimestamp, "timestamp", wire.Int64(int64(p.Timestamp))},
		{wire.FlagType, "type", wire.String(p.Type)},
		{wire.FlagUserID, "user_id", wire.String(p.UserID)},
		{wire.FlagAppID, "app_id", wire.String(p.AppID)},
		{wire.FlagClusterID, "cluster_id", wire.String(p.ClusterID)},
	} {
		if p.Has(f.flag) {
			t = append(t, wire.Field{Name: f.name, Value: f.value})
		}
	}
	return t
}

// trace copies the message that was just published.
func (p *Publisher) trace() {
	r := &p.route
	routed := wire.ArrayValue()
	for _, q := range r.targets {
		routed.Array = append(routed.Array, wire.String(q.Def.Name))
	}
	p.c.srv.publishCopies(p.c.copies(p.vhost, &tracedMessage{
		key:        "publish." + r.exchange,
		channel:    p.ch.id,
		exchange:   r.parsed.Exchange,
		routingKey: r.parsed.RoutingKey,
		further:    p.props.keys,
		properties: p.props.out,
		body:       p.bodyGot,
		more:       wire.Table{{Name: "routed_queues", Value: routed}},
	}))
}

// trace makes firehose copies of deliveries. They wait for publishTraced, because the caller may
// hold a lock that publishing to the same queue needs.
func (d *Deliveries) trace(v *routing.VHost, queueName string, pieces []queue.Piece) {
	var list []tracedCopy
	defer func() {
		if len(list) > 0 {
			d.mu.Lock()
			d.copies = append(d.copies, list...)
			d.copied.Store(true)
			d.mu.Unlock()
		}
	}()
	for i := range pieces {
		p := &pieces[i]
		records := p.Records
		for range p.Count {
			var r block.Record
			n, err := block.Parse(records, p.Tail, &r)
			if err != nil {
				invariant.Broken("deliveries are not traced", err) // the queue has checked them
				return
			}
			records = records[min(n, len(records)):]
			var view wire.PropertyView
			var further [][]byte
			if wire.ScanProperties(r.Properties, &view) == nil && view.Has(wire.FlagHeaders) {
				copies, _ := exchange.CopiesOf(view.Headers)
				further = copies.Keys
			}
			redelivered := int32(0)
			if p.Redelivered {
				redelivered = 1
			}
			list = append(list, d.c.copies(v, &tracedMessage{
				key:        "deliver." + queueName,
				channel:    d.ch.id,
				exchange:   r.Exchange,
				routingKey: r.RoutingKey,
				further:    further,
				properties: r.Properties,
				body:       r.Body,
				more:       wire.Table{{Name: "redelivered", Value: wire.Int32(redelivered)}},
			})...)
		}
	}
}

// publishTraced publishes the copies of what was delivered.
func (d *Deliveries) publishTraced() {
	if !d.copied.Load() {
		return
	}
	d.mu.Lock()
	list := d.copies
	d.copies = nil
	d.copied.Store(false)
	d.mu.Unlock()
	d.c.srv.publishCopies(list)
}
