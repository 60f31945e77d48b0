package mqtt

import "github.com/brokerd/brokerd/cluster/mqttsession"

// Subscriptions implements frontend.MQTTClient.
func (c *conn) Subscriptions() []mqttsession.Subscription {
	c.Out.Lock()
	defer c.Out.UnlockForFlush()
	list := make([]mqttsession.Subscription, len(c.subscriptions))
	for i, s := range c.subscriptions {
		list[i] = mqttsession.Subscription{Filter: s.text, Options: s.options, ID: s.id}
	}
	return list
}
