package node_test

import (
	"strconv"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// The publisher has no confirms, and another node than the leader.
func TestPublishersWaitForTheShareOfKeys(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		c.node(0).SetQueueMemory(16 << 10)
		owner, conn := c.channel(t, 0), c.dial(t, 1)
		ch := orPanic(conn.Channel())
		for _, way := range []struct{ queue, kind, exchange string }{{"a", "classic", ""}, {"b", "quorum", ""}, {"c", "classic", "x"}} {
			args := amqp.Table{"x-queue-type": way.kind, "x-message-deduplication": true, "x-deduplication-header": "message_id",
				"x-cache-size": 10_000, "x-cache-ttl": 5000}
			if way.exchange == "" {
				owner.declare(way.queue, args)
			} else {
				owner.declare(way.queue, nil)
				owner.exchange(way.exchange, "fanout", args)
				owner.bind(way.queue, "", way.exchange)
			}
			waits := func() bool {
				held, _ := c.node(1).Server().Held()
				return len(held) == 1 && held[0].Keys
			}
			sent := 0
			for ; !waits(); time.Sleep(400 * time.Millisecond) {
				if sent > 900 {
					t.Fatalf("%v: %d keys have passed", way, sent)
				}
				for range 100 {
					sent++
					owner.must(ch.Publish(way.exchange, way.queue, false, false, amqp.Publishing{MessageId: strconv.Itoa(sent)}))
				}
			}
			c.awaitPage(t, "/api/brokerd/doctor", "memory for deduplication keys")
			testwait.Until(t, "all messages, once keys have expired", func() bool {
				time.Sleep(time.Second)
				return !waits() && ready(conn, way.queue) == sent
			})
			orPanic(owner.QueueDelete(way.queue, false, false, false))
		}
	})
}
