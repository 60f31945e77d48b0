package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// user is the name and the password of all clients.
const user = "app"

// client is what publishers and consumers have in common.
type client struct {
	*world
	lane    *lane
	watched *contract.Queue // that has its connections
	kind    part
	id      string // within the lane
	name    string
	rng     *rand.Rand
}

func (w *world) newClient(l *lane, kind part, role string) client {
	name := l.vhost + "/" + role
	return client{w, l, &l.Queue, kind, role, name, w.random(name)}
}

const reconnectPause = 700 * time.Millisecond // at most

// reconnect calls serve with connections to random nodes until ctx ends.
func (c *client) reconnect(ctx context.Context, serve func(*socket, *contract.Connection) error) {
	for count := 1; ctx.Err() == nil; count++ {
		n := pick(c.rng, c.members()...)
		if s, err := c.dial(c.address(n)); err == nil {
			record := &contract.Connection{Span: c.Begin(), Name: fmt.Sprint(c.name, ".", count), Client: c.id, Protocol: c.protocol(), Node: n.Name,
				Transactional: c.kind == publishTx || c.kind == consumeTx, AutoAck: c.kind == consumeAuto, SeesLinks: c.seesLinks()}
			c.Locked(func() { c.watched.Connections = append(c.watched.Connections, record) })
			if err = serve(s, record); c.serving.Err() != nil || errors.Is(err, errLeft) {
				err = nil
			}
			s.cancel()
			c.Locked(func() { record.To, record.Err = c.Now(), err })
		}
		pause(ctx, upTo(c.rng, reconnectPause))
	}
}

var errLeft = errors.New("the client has left")

// inLogin marks the error of a handshake, if there is one.
func inLogin(err error) error { return unless(err == nil, "%w: %w", contract.ErrLogin, err) }

func (c *client) protocol() contract.Protocol {
	switch c.kind {
	case publish10, consume10:
		return contract.AMQP10
	case publishSTOMP, consumeSTOMP:
		return contract.STOMP
	case publishStream, consumeStream:
		return contract.StreamProtocol
	case publishQoS1, publishQoS2, mqttSession, mqttShared, mqttClean:
		return contract.MQTT
	}
	return contract.AMQP091
}

// seesLinks reports whether the protocol shows that the lane's link may have repeated a message.
func (c *client) seesLinks() bool {
	p := c.protocol()
	return p == contract.AMQP091 || p == contract.AMQP10 || p == contract.STOMP && c.lane.has(queueShovel, exchangeShovel)
}

func (c *client) address(n *testcluster.Node) string {
	switch c.protocol() {
	case contract.STOMP:
		return n.STOMP()
	case contract.StreamProtocol:
		return n.Stream()
	case contract.MQTT:
		return n.MQTT()
	}
	return n.AMQP()
}

func (w *world) dial(address string) (*socket, error) {
	nc, err := w.cluster.Dial(w.serving, address)
	if err != nil {
		return nil, err
	}
	return newSocket(w.serving, nc), nil
}
