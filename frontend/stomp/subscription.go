package stomp

import (
	"bytes"

	"github.com/brokerd/brokerd/amqp/wirestomp"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend"
)

const (
	// A consumer tag is one of these prefixes and the subscription's id or, without one, its
	// destination.
	tagOfID, tagOfDestination = "T_", "Q_"

	maxID            = 1024   // bytes
	maxSubscriptions = 65_535 // of a connection, temporary queues included
)

type subscription struct {
	consumer   *frontend.Consumer
	queue      []byte
	receipt    []byte // due when the consumer starts; may be nil
	topic      bool   // the destination is a /topic
	cumulative bool   // the ack mode is client
	unsettled  uint64 // in that mode, all its deliveries with lower tags are settled
}

// durable reports whether a SUBSCRIBE or UNSUBSCRIBE frame is about a durable subscription.
func (c *conn) durable() bool {
	return c.frame.Bool("durable", false) || c.frame.Bool("persistent", false)
}

// consumerTag returns the tag that a SUBSCRIBE or UNSUBSCRIBE frame refers to.
func (c *conn) consumerTag() (string, error) {
	switch id, to := c.frame.Get("id"), c.frame.Get("destination"); {
	case bytes.HasPrefix(id, []byte(temporaryPrefix)):
		return "", invalid("Invalid id", "%s 'id' may not start with %s\n", c.frame.Command, temporaryPrefix)
	case id != nil:
		return tagOfID + string(id), nil
	case c.durable():
		return "", invalid("Missing Header", "Header 'id' is required for durable subscriptions")
	case to != nil:
		return tagOfDestination + string(to), nil
	}
	return "", invalid("Missing destination or id", "UNSUBSCRIBE must include a 'destination' or 'id' header")
}

// admit checks that a subscription with this tag may be added.
func (c *conn) admit(tag string) error {
	switch {
	case len(tag)-len(tagOfID) > maxID:
		return invalid("Invalid id", "The id of a subscription is longer than %d bytes", maxID)
	case c.subscriptions[tag] != nil:
		return fatal("Duplicated subscription identifier", "A subscription identified by '%s' already exists.", tag)
	case len(c.subscriptions) == maxSubscriptions:
		return fatal("Too many subscriptions", "A connection may have %d subscriptions and temporary queues", maxSubscriptions)
	}
	return nil
}

// subscribe handles SUBSCRIBE.
func (c *conn) subscribe() error {
	d, err := c.destination()
	if err != nil {
		return err
	}
	m, err := c.consumerOptions()
	if err != nil {
		return err
	}
	s := &subscription{topic: d.kind == toTopic, cumulative: string(c.frame.Get("ack")) == "client", receipt: bytes.Clone(c.frame.Get("receipt"))}
	switch d.kind {
	case toExchange, toTopic:
		return c.subscribeToExchange(d, s, m)
	case toQueue:
		if err := c.declareQueue(d); err != nil {
			return err
		}
	}
	s.queue = bytes.Clone(d.key)
	return c.consume(s, m)
}

// consumerOptions reads the headers that describe the consumer. As in RabbitMQ, prefetch-count also
// applies to later subscriptions that have none.
func (c *conn) consumerOptions() (m frontend.Subscription, err error) {
	switch string(c.frame.Get("ack")) {
	case "", "auto":
		m.NoAck = true
	case "client", "client-individual":
	default:
		return m, invalid("Invalid header", "The header 'ack' is none of auto, client and client-individual")
	}
	if m.Tag, err = c.consumerTag(); err != nil {
		return m, err
	}
	if m.Arguments, err = c.arguments(consumerArguments); err != nil {
		return m, err
	}
	if s := c.frame.Get("prefetch-count"); s != nil {
		n, err := wirestomp.Number("prefetch-count", s, 16)
		if err != nil {
			return m, invalidHeader(err)
		}
		c.ch.Deliveries.SetPrefetch(uint16(n), false, func() {})
	}
	return m, c.admit(m.Tag)
}

// subscribeToExchange binds before it consumes, because binding checks the topic permission.
func (c *conn) subscribeToExchange(d destination, s *subscription, m frontend.Subscription) error {
	spec, err := c.subscriptionQueue(d)
	if err != nil {
		return err
	}
	s.queue = []byte(spec.Name)
	existed := c.exists(s.queue)
	if err := c.declare(spec); err != nil {
		return err
	}
	m.Binding = &cluster.BindingSpec{Source: string(d.exchange), Destination: spec.Name, RoutingKey: string(d.key)}
	if err = c.Cluster.BindQueue(*m.Binding); err == nil {
		err = c.consume(s, m)
	}
	if err != nil && !existed {
		// Another client may have declared a durable queue at the same time, so keep its messages.
		if _, failed := c.Cluster.DeleteQueue(spec.Name, true, spec.Durable); failed != nil {
			c.Log.Warn("the queue of a failed subscription stays", "queue", spec.Name, "cause", failed)
		}
	}
	return err
}

func (c *conn) consume(s *subscription, m frontend.Subscription) error {
	c.starting = s
	if err := c.Retry(func() error { return c.ch.Deliveries.Consume(string(s.queue), m) }); err != nil {
		return err
	}
	if c.subscriptions == nil {
		c.subscriptions = make(map[string]*subscription)
	}
	c.subscriptions[m.Tag] = s
	return nil
}

// Started implements frontend.Sender. Clients expect the receipt before the first message.
func (c *conn) Started(consumer *frontend.Consumer) {
	s := c.starting
	if s.receipt != nil {
		c.sendReceipt(s.receipt)
	}
	s.consumer, s.receipt = consumer, nil
}

// unsubscribe handles UNSUBSCRIBE. The client may still settle what it has received, one by one.
func (c *conn) unsubscribe() error {
	tag, err := c.consumerTag()
	if err != nil {
		return err
	}
	s := c.subscriptions[tag]
	if s == nil {
		return invalid("No subscription found", "UNSUBSCRIBE must refer to an existing subscription.\nSubscription to %q not found.\n", tag[len(tagOfID):])
	}
	delete(c.subscriptions, tag)
	if c.ch.Deliveries.Cancel(tag); s.topic && c.durable() {
		_, err = c.Cluster.DeleteQueue(string(s.queue), false, false)
	}
	return err
}

// Cancelled implements frontend.Sender. The reader sends the ERROR, so that the id is free by then.
func (c *conn) Cancelled(consumer *frontend.Consumer) {
	if consumer.Forbidden != nil {
		c.End(consumer.Forbidden) // as for a forbidden SUBSCRIBE
		return
	}
	c.RunOnReader(func() {
		if s := c.subscriptions[consumer.Tag]; s != nil && s.consumer == consumer {
			delete(c.subscriptions, consumer.Tag)
			why := "The queue '" + string(s.queue) + "' is deleted or unavailable."
			if err := consumer.Failure(); err != nil && consumer.Stream == nil {
				why = err.Error()
			}
			c.sendError(invalid("Server cancelled subscription", "%s\n", why), "subscription", []byte(consumer.Tag[len(tagOfID):]))
		}
	}, true)
}
