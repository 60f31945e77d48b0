package memnet

import (
	"net"

	amqp "github.com/rabbitmq/amqp091-go"
)

// DialAMQP is amqp.DialConfig over Dial, unless config has a dialer.
//
// That client holds a sync.Mutex while it writes, so on fake time its writes never block. It holds
// others during some round trips, such as Close.
func DialAMQP(url string, config amqp.Config) (*amqp.Connection, error) {
	if config.Dial == nil && Current() != nil {
		config.Dial = func(network, address string) (net.Conn, error) {
			nc, err := Dial(network, address)
			return Unbound(nc), err
		}
	}
	return amqp.DialConfig(url, config)
}
