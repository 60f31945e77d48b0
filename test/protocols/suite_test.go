package protocols

import (
	"testing"

	"github.com/brokerd/brokerd/frontend/amqp091"
	"github.com/brokerd/brokerd/frontend/amqp10"
	"github.com/brokerd/brokerd/frontend/mqtt"
	"github.com/brokerd/brokerd/frontend/stomp"
	"github.com/brokerd/brokerd/test/kit/protocolsuite"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// drivers lists every protocol that reaches queues. A new one adds itself here.
func drivers() []protocolsuite.Driver {
	return []protocolsuite.Driver{protocolsuite.AMQP091(must(amqp091.New(amqp091.Options{}))), protocolsuite.Local(),
		protocolsuite.STOMP(stomp.New(stomp.Options{CertLogin: true})), protocolsuite.MQTT(mqtt.New(mqtt.Options{CertificateLogin: true})),
		protocolsuite.AMQP10(amqp10.New(amqp10.Options{}, nil))}
}

func TestProtocols(t *testing.T) {
	for _, d := range drivers() {
		t.Run(d.Title, func(t *testing.T) { protocolsuite.Run(t, d) })
	}
}

func TestProtocolMatrix(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	protocolsuite.Matrix(t, drivers()...)
}
