package mqtt

import "slices"

// checkSubscriptions returns the refusal of a subscription that the user may no longer have. MQTT
// cannot withdraw one, so that ends the connection. Any goroutine may call it.
func (c *conn) checkSubscriptions() error {
	c.Out.Lock()
	list := slices.Clone(c.subscriptions)
	c.Out.UnlockForFlush()
	exchange := c.protocol.opts.Exchange
	for _, s := range list {
		if err := c.vhost().CheckMQTTSubscribe(exchange, s.filter, c.clientID); err != nil {
			return err
		}
	}
	if c.will != nil && c.will.stored != nil {
		_ = c.vhost().CheckMQTTPublish(exchange, c.will.Topic) // keeps a provider's answer fresh for the will
	}
	return nil
}
