package stomp

import (
	"bytes"
	"strconv"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wirestomp"
	"github.com/brokerd/brokerd/frontend"
)

// separator joins the parts of a message-id: consumer tag, session and delivery tag.
const separator = "@@"

// ack is a translated ACK or NACK frame.
type ack struct {
	tag     uint64
	outcome queue.Outcome
	through *subscription // whose earlier deliveries are included; nil for none
}

// delivery returns the consumer tag and the delivery tag of the message-id in a header.
func (c *conn) delivery(header string) (consumer []byte, tag uint64, err error) {
	f := &c.frame
	id := f.Get(header)
	if id == nil {
		return nil, 0, invalid("Missing header", "%q must include the %q header\n", f.Command, header)
	}
	id, number := cutLast(id)
	consumer, session := cutLast(id)
	// The tag of an earlier connection would stand for another message here.
	if tag, err = strconv.ParseUint(string(number), 10, 63); err != nil || string(session) != c.session {
		return nil, 0, invalid("Invalid header", "%q must include a valid %q header, from a message of this connection\n", f.Command, header)
	}
	return consumer, tag, nil
}

// extendLease handles a SEND to cluster.LeaseExchange. Like an ACK, it ignores a settled message.
func (c *conn) extendLease() error {
	_, tag, err := c.delivery("id")
	if err != nil {
		return err
	}
	if len(c.frame.Body) > 0 {
		return invalid("Invalid body", "The extension of a lease has no body\n")
	}
	c.ch.Deliveries.Extend(tag, tag)
	if id := c.frame.Get("receipt"); id != nil {
		c.ch.Flush(false)
		c.sendReceipt(id)
	}
	return c.waitForRoom()
}

// acknowledge handles ACK and NACK. Settling a message again has no effect.
func (c *conn) acknowledge() error {
	f, header := &c.frame, "message-id"
	if f.Version == wirestomp.V12 {
		header = "id"
	}
	consumer, tag, err := c.delivery(header)
	if err != nil {
		return err
	}
	a := ack{tag: tag, outcome: queue.Ack}
	if string(f.Command) == "NACK" {
		if a.outcome = queue.Drop; f.Bool("requeue", !c.opts.NackDrops) {
			a.outcome = queue.Requeue
		}
	}
	if s := c.subscriptions[string(consumer)]; s != nil && s.cumulative {
		a.through = s
	}
	tx, err := c.transaction()
	if tx != nil {
		tx.acks = append(tx.acks, a)
		return c.hold(tx, 0)
	} else if err == nil {
		a.settle(c.ch.Deliveries, nil)
	}
	return err
}

func cutLast(id []byte) (before, after []byte) {
	if i := bytes.LastIndex(id, []byte(separator)); i >= 0 {
		return id[:i], id[i+len(separator):]
	}
	return nil, nil
}

func (a ack) settle(d *frontend.Deliveries, tx *frontend.Publisher) {
	if s := a.through; s != nil {
		s.unsettled = d.SettleThrough(s.consumer.Tag, s.unsettled, a.tag, a.outcome, tx)
	} else {
		d.SettleRange(a.tag, a.tag, a.outcome, tx)
	}
}
