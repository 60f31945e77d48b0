package node_test

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Each Raft entry costs a sync on two nodes, so acknowledgements travel with the next message.
func TestOneCommitForAMessageOfAFlow(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		for i := range 2 { // the leader's node, and another
			name := fmt.Sprint("q", i)
			c.channel(t, 0).declare(name, amqp.Table{"x-queue-type": "quorum"})
			ch := c.channel(t, i)
			deliveries := orPanic(ch.Consume(name, "", false, false, false, false, nil))
			flow := func(n int) (last uint64) {
				for range n {
					ch.must(ch.Publish("", name, false, false, amqp.Publishing{}))
					ch.must(take(t, deliveries, 1)[0].Ack(false))
					time.Sleep(60 * time.Millisecond) // fake time; it sets the rate
				}
				group, _ := c.node(0).Broker().Leaders().Replicas().Standing(c.state().Queue("/", name).Group)
				return group.Last
			}
			before := flow(50)
			if entries := flow(100) - before; entries < 90 || entries > 110 {
				t.Errorf("100 messages through node %d took %d entries", i, entries)
			}
		}
	})
}
