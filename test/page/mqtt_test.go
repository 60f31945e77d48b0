//go:build page

package page

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// leaveMeter leaves a persistent session and two retained messages behind.
func leaveMeter(t *testing.T, address string) {
	c, err := testmqtt.Dial(address, wiremqtt.Connect{Version: wiremqtt.V311, ClientID: []byte("meter-7"), User: []byte("guest"), Password: []byte("guest")})
	must(t, err)
	defer c.Close()
	must(t, c.Subscribe(2, "tariffs/+"))
	for _, topic := range []string{"meters/7/status", "meters/8/status"} {
		m := wiremqtt.Publish{ID: 1, Message: wiremqtt.Message{Topic: []byte(topic), Payload: []byte("<b>online"), QoS: 1, Retain: true}}
		must(t, c.Send(m.Append(nil, c.Version)))
		_, err := c.Await(wiremqtt.TypePuback)
		must(t, err)
	}
}
