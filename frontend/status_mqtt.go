package frontend

import "github.com/brokerd/brokerd/cluster/mqttsession"

// MQTTClient is a Client of MQTT.
type MQTTClient interface {
	// Subscriptions returns a snapshot, ordered by filter. Any goroutine may call it.
	Subscriptions() []mqttsession.Subscription
}

// MQTT returns the client of an MQTT connection, and nil for other protocols.
func (o *OpenConnection) MQTT() MQTTClient {
	c, _ := o.conn.client.(MQTTClient)
	return c
}
