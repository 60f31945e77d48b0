//go:build e2e

package e2e

import (
	"errors"
	"testing"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestMQTTCleanSessionFailures kills the publisher's node, and then cuts off the subscribers'.
func TestMQTTCleanSessionFailures(t *testing.T) {
	t.Parallel()
	g, addresses := newGroup(t, 3, withWires), map[*member]string{}
	for _, m := range g.nodes {
		addresses[m] = testnet.FreeAddress(t)
		m.set("mqtt.listen", addresses[m])
	}
	g.start()
	a, b := g.nodes[0], g.nodes[1]
	dial := func(m *member, id string) *testmqtt.Client {
		t.Helper()
		testmust.Succeed(t, m.proc.Listening(addresses[m]))
		c, err := testmqtt.Dial(addresses[m], mq.Connect{Version: mq.V5, CleanStart: true, ClientID: []byte(id), User: []byte("guest"), Password: []byte("guest")})
		testmust.Succeed(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	publish := func(c *testmqtt.Client, body string, receivers ...*testmqtt.Client) {
		t.Helper()
		testmust.Succeed(t, c.Send((&mq.Publish{ID: 1, Message: mq.Message{Topic: []byte("t"), QoS: 1, Payload: []byte(body)}}).Append(nil, mq.V5)))
		_, err := c.Await(mq.TypePuback)
		testmust.Succeed(t, err)
		for _, r := range receivers {
			if m, err := r.Receive(); err != nil || string(m.Payload) != body {
				t.Fatalf("got %q, %v, want %q", m.Payload, err, body)
			}
		}
	}
	subscriber, twin := dial(b, "subscriber"), dial(b, "twin")
	testmust.Succeed(t, subscriber.Subscribe(1, "t"))
	publish(dial(a, "publisher"), "first", subscriber)

	a.kill()
	publish(dial(b, "publisher"), "beside a dead node", subscriber)
	a.start()
	publish(dial(a, "publisher"), "right after the start", subscriber)

	g.wires.isolate(b)
	later := dial(a, "twin")
	publish(later, "lost")
	g.wires.reunite(b)
	for c, want := range map[*testmqtt.Client]mq.Reason{subscriber: mq.ImplementationError, twin: mq.SessionTakenOver} {
		_, err := c.Next()
		if e, ok := errors.AsType[*mq.Error](err); !ok || e.Reason != want {
			t.Errorf("after the partition: %v, want the reason code %#x", err, want)
		}
	}
	// The links return one by one, and each may end the subscriber.
	testwait.Until(t, "a delivery after the partition", func() bool {
		subscriber = dial(b, "subscriber")
		if subscriber.Subscribe(1, "t") != nil {
			return false
		}
		publish(later, "healed")
		m, err := subscriber.Receive()
		return err == nil && string(m.Payload) == "healed"
	})
}
