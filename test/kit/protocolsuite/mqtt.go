package protocolsuite

import (
	"cmp"
	"net"
	"strings"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/mqttsession"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// sharedPrefix and a topic are the name of the queue of an MQTT client's shared subscription.
var sharedPrefix = mqttsession.SharedQueue("suite", "")

// topicOf returns the key by which a queue is bound to amq.topic.
func topicOf(queue string) string { return strings.TrimPrefix(queue, sharedPrefix) }

// MQTT drives p with version 5. Its envelope is a property that no other protocol has.
func MQTT(p frontend.Protocol) Driver {
	return Driver{Title: "MQTT 5-0", Protocol: p, Envelope: textFormat, Topics: true, Dial: func(n *Node, user string) (Client, error) {
		c := &mqttClient{dial: func() (net.Conn, error) { return n.connect(p) }}
		if user != byCertificate {
			c.user = []byte(user)
		}
		return c, c.connect(nil)
	}}
}

var textFormat = wiremqtt.Properties(nil).AddNumber(wiremqtt.PayloadFormat, 1)

type mqttClient struct {
	raw        *testmqtt.Client
	dial       func() (net.Conn, error)
	user, acks []byte
}

func (c *mqttClient) connect(p wiremqtt.Properties) error {
	nc, err := c.dial()
	if err != nil {
		return err
	}
	c.raw, err = testmqtt.Connect(nc, wiremqtt.Connect{Version: wiremqtt.V5, CleanStart: true, User: c.user, Password: c.user, Properties: p})
	return err
}

func (c *mqttClient) Publish(queue string, body []byte, n int) error {
	m := wiremqtt.Publish{Message: wiremqtt.Message{Topic: []byte(topicOf(queue)), Properties: textFormat, Payload: body, QoS: 1}}
	b := make([]byte, 0, n*m.Size(wiremqtt.V5, 0))
	for m.ID = 1; int(m.ID) <= n; m.ID++ {
		b = m.Append(b, wiremqtt.V5)
	}
	err := c.raw.Send(b)
	for ; err == nil && n > 0; n-- {
		a, failed := c.raw.Await(wiremqtt.TypePuback)
		err = cmp.Or(failed, testmqtt.Failure(a.Reason, a.Properties))
	}
	return err
}

func (c *mqttClient) Consume(queue string, prefetch uint16) error {
	if prefetch > 0 { // only a CONNECT can set it
		c.Close()
		if err := c.connect(wiremqtt.Properties(nil).AddNumber(wiremqtt.ReceiveMaximum, uint32(prefetch))); err != nil {
			return err
		}
	}
	return c.raw.Subscribe(1, "$share/suite/"+topicOf(queue))
}

// Receive acknowledges every 128 messages, because a shared subscription always has a limit.
func (c *mqttClient) Receive() (Message, error) {
	m, err := c.raw.Receive()
	if c.acks = (wiremqtt.Ack{Type: wiremqtt.TypePuback, ID: m.ID}).Append(c.acks, wiremqtt.V5); err == nil && len(c.acks) == 4*128 {
		err = c.Settle(true)
	}
	if m.Properties.Number(wiremqtt.PayloadFormat, 0) == 0 {
		m.Properties = nil
	}
	return Message{Body: m.Payload, Envelope: m.Properties}, err
}

func (c *mqttClient) Settle(bool) error {
	defer func() { c.acks = c.acks[:0] }()
	return c.raw.Send(c.acks)
}

func (c *mqttClient) Close() { _ = c.raw.Close() }
