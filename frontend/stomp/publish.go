package stomp

import (
	"bytes"

	"github.com/brokerd/brokerd/amqp/wirestomp"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend"
)

// message is a translated SEND frame.
type message struct {
	exchange, key, properties, body []byte
	receipt                         []byte // nil for none
}

func (m *message) publish(p *frontend.Publisher) error {
	if err := p.Route(m.exchange, m.key, false); err != nil {
		return err
	}
	if err := p.Properties(uint64(len(m.body)), m.properties); err != nil {
		return err
	}
	p.Body(m.body)
	return p.Finish()
}

// publish handles SEND.
func (c *conn) publish() error {
	tx, err := c.transaction()
	if err != nil {
		return err
	}
	m, err := c.translate()
	if err != nil {
		return err
	}
	if string(m.exchange) == cluster.LeaseExchange {
		return c.extendLease()
	}
	if tx != nil {
		return c.holdMessage(tx, m)
	}
	if c.pub == nil {
		c.pub = c.ch.NewPublisher(c)
	}
	backlog := 0
	if m.receipt != nil {
		c.pub.SelectConfirm()
		backlog = c.expectConfirm(c.sent+1, m.receipt)
	}
	if c.pub.Mode() == frontend.ModeConfirm {
		c.sent++
	}
	if err := m.publish(c.pub); err != nil || backlog < maxReceipts {
		return err
	}
	return c.wait(c.awaitReceipts)
}

// translate checks a SEND frame and declares the queues that it needs. The result is valid as long
// as the frame.
func (c *conn) translate() (m message, _ error) {
	f := &c.frame.Frame
	if f.Get("message-id") != nil {
		return m, invalid("Invalid header", "'message-id' is not allowed on 'SEND'.\n")
	}
	d, err := c.destination()
	if err == nil && d.kind == toQueue && !c.exists(d.key) {
		err = c.wait(func() error { return c.declareQueue(d) })
	}
	if err != nil {
		return m, err
	}
	for i := range f.Headers {
		if h := &f.Headers[i]; string(h.Name) == "reply-to" && bytes.HasPrefix(h.Value, []byte(temporaryPrefix)) {
			if h.Value, err = c.temporaryQueue(h.Value); err != nil {
				return m, err
			}
		}
	}
	if c.properties, err = wirestomp.AppendProperties(c.properties[:0], f, upgrade.ConvertedHeaders.In(c.Metadata())); err != nil {
		return m, invalidHeader(err)
	}
	return message{d.exchange, d.key, c.properties, f.Body, f.Get("receipt")}, nil
}

// temporaryQueue returns the name of the queue behind a /temp-queue destination. On first use it
// declares the queue and subscribes, with the destination as the id.
func (c *conn) temporaryQueue(id []byte) ([]byte, error) {
	if s := c.subscriptions[tagOfID+string(id)]; s != nil {
		return s.queue, nil
	}
	s, tag := new(subscription), tagOfID+string(id)
	if err := c.admit(tag); err != nil {
		return nil, err
	}
	err := c.wait(func() error {
		info, err := c.DeclareQueue(cluster.QueueSpec{Exclusive: true, AutoDelete: true, Classic: true})
		if err != nil {
			return err
		}
		s.queue = []byte(info.Name)
		return c.consume(s, frontend.Subscription{Tag: tag, NoAck: true})
	})
	return s.queue, err
}
