package node_test

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// TestTTLStartsInTheQueue has messages wait outside their queue for longer than their TTL. One
// publisher is on the node that leads the queue in the end, and one is not.
func TestTTLStartsInTheQueue(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		ch, other := c.channel(t, 1), c.channel(t, 2)
		publish := func(queue string) {
			for _, from := range []*channel{ch, other} {
				from.must(from.Publish("", queue, false, false, amqp.Publishing{Expiration: "700"}))
			}
		}

		ch.declare("full", amqp.Table{"x-max-length": 2, "x-overflow": "block-publish"})
		ch.send("", "full", nil, "a", "b")
		publish("full")
		time.Sleep(3 * time.Second) // fake time, beyond the TTL
		take(t, orPanic(c.channel(t, 1).Consume("full", "", true, false, false, false, nil)), 4)

		c.channel(t, 0).declare("leaderless", amqp.Table{"x-queue-type": "quorum"})
		deliveries := ch.work("leaderless")
		c.Isolate(c.Nodes[0])
		publish("leaderless")
		take(t, deliveries, 2)
	})
}
