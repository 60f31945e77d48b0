package mqtt

import (
	"errors"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/mqttstore"
)

func (c *conn) vhost() *cluster.Access { return c.Access.(*cluster.Access) }

// retain stores a copy of r as the retained message of its topic, or removes that if the body is
// empty. It may block. Any goroutine may call done, with the outbox unlocked. A delayed will calls
// retain after the connection has ended.
func (c *conn) retain(r *block.Record, done func(error)) {
	var record []byte
	if len(r.Body) > 0 {
		record = block.AppendRecord(make([]byte, 0, r.Len()), r)
	}
	c.vhost().MQTTStore().Retain(c.VHost, string(convert.MQTTTopic(nil, r.RoutingKey, r.Envelope)), record, func(err error) {
		// A client of version 3 would repeat the message for ever, and subscribers get each copy.
		if errors.Is(err, mqttstore.ErrFull) && c.version < wiremqtt.V5 {
			err = nil
		}
		done(storeError(err))
	})
}

// retained returns the next page of the retained messages that a filter matches, which may be empty,
// and advances retainedNext. Their bytes never change.
func (c *conn) retained(filter string) ([]block.Record, error) {
	p, err := c.vhost().MQTTStore().Page(c.VHost, filter, c.retainedNext)
	c.retainedNext = p.Next
	list := make([]block.Record, len(p.Messages))
	for i, m := range p.Messages {
		if _, err := block.Parse(m.Record, nil, &list[i]); err != nil {
			return nil, err
		}
	}
	return list, storeError(err)
}

// storeError gives an error of the store its reason code.
func storeError(err error) error {
	switch err {
	case nil:
		return nil
	case mqttstore.ErrFull, mqttstore.ErrBusy:
		return wiremqtt.Errorf(wiremqtt.QuotaExceeded, "%v", err)
	case mqttstore.ErrTooLarge:
		return wiremqtt.Errorf(wiremqtt.PacketTooLarge, "%v", err)
	case mqttstore.ErrClaimed:
		return wiremqtt.Errorf(wiremqtt.SessionTakenOver, "%v", err)
	}
	return wiremqtt.Errorf(wiremqtt.ServerBusy, "the MQTT store of the vhost does not answer: %v", err)
}
