package protocols

import (
	"testing"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
)

// Each packet announces 2 MiB, which only a PUBLISH or a list of filters can need.
func TestPacketsAreBoundedByType(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	for _, kind := range []mq.Type{mq.TypeConnect, mq.TypePuback, mq.TypePingreq, mq.TypeDisconnect} {
		c := s.dial("")
		s.ok(c.Send([]byte{byte(kind) << 4, 0xff, 0xff, 0x7f}))
		s.fails(c.end(), mq.PacketTooLarge, "")
	}
}
