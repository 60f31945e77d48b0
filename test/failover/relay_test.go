package failover

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// A classic queue keeps its consumer and its publishes while its link moves to a relay, also if the
// new connection takes more than a second.
func TestClassicQueueWaitsForARelay(t *testing.T) {
	testwait.Long(t)
	for _, delay := range []time.Duration{60 * time.Millisecond, 100 * time.Millisecond} {
		t.Run(fmt.Sprint(delay), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3)
				home, far, relay := c.Nodes[0], c.Nodes[1], c.Nodes[2]
				testmust.Succeed(t, declareHere(channelAt(c, home), "jobs", "classic", 0))
				ch := channelAt(c, far)
				deliveries := must(ch.Consume("jobs", "", false, false, false, false, nil))
				c.Slow(home, relay, delay)
				c.Slow(far, relay, delay)
				c.Cut(home, far)
				const sent = 100
				for i := range sent {
					testmust.Succeed(t, ch.Publish("", "jobs", false, false, amqp.Publishing{Body: []byte{byte(i)}}))
					time.Sleep(100 * time.Millisecond)
				}
				for got := map[byte]bool{}; len(got) < sent; {
					select {
					case d, ok := <-deliveries:
						if !ok {
							t.Fatal("the consumer was cancelled")
						}
						got[d.Body[0]] = true
					case <-time.After(time.Minute):
						t.Fatalf("%d of %d messages have arrived", len(got), sent)
					}
				}
			})
		})
	}
}
