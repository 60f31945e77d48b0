package node_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// farApart is the round trip between the nodes of distantNodes.
const farApart = 100 * time.Millisecond

func distantNodes(t *testing.T) *testcluster.Cluster {
	c := testcluster.Start(t, 3)
	for i, n := range c.Nodes {
		c.Slow(n, c.Nodes[(i+1)%3], farApart/2)
	}
	return c
}

func confirmingAt(t *testing.T, c *testcluster.Cluster, n *testcluster.Node) *amqp.Channel {
	conn, err := c.DialAMQP(n.URL())
	testmust.Succeed(t, err)
	t.Cleanup(func() { _ = conn.Close() }) // the test has its result
	ch, err := conn.Channel()
	testmust.Succeed(t, err)
	testmust.Succeed(t, ch.Confirm(false))
	return ch
}

// slowWait lets clients of node n repeat a request, out of step with each other. It returns the third
// quartile of the time for an answer.
func slowWait(t *testing.T, c *testcluster.Cluster, n *testcluster.Node, clients int, request func(*amqp.Channel) error) time.Duration {
	const warmUp, rounds = 3, 6
	waits := make([][]time.Duration, clients)
	var all sync.WaitGroup
	for i := range clients {
		ch := confirmingAt(t, c, n)
		all.Go(func() {
			for round := range warmUp + rounds {
				time.Sleep(farApart * time.Duration((i+7*round)%clients) / time.Duration(clients)) // on fake time
				began := time.Now()
				if err := request(ch); err != nil {
					t.Error(err)
					return
				}
				if round >= warmUp {
					waits[i] = append(waits[i], time.Since(began))
				}
			}
		})
	}
	all.Wait()
	if t.Failed() {
		t.FailNow()
	}
	sorted := slices.Sorted(slices.Values(slices.Concat(waits...)))
	return sorted[len(sorted)*3/4]
}

func publishAndWait(queue string, size int) func(*amqp.Channel) error {
	return func(ch *amqp.Channel) error {
		confirm, err := ch.PublishWithDeferredConfirm("", queue, true, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, size)})
		if err == nil && !confirm.Wait() {
			err = fmt.Errorf("%s has refused a message", queue)
		}
		return err
	}
}

// A request takes as long among twenty as alone, so it waits for nobody else's round trip.
func TestRequestsWaitForNoOtherRoundTrip(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := distantNodes(t)
		check := func(what string, request func(*amqp.Channel) error) {
			for _, n := range c.Nodes[:2] {
				alone := slowWait(t, c, n, 1, request)
				if together := slowWait(t, c, n, 20, request); together > alone+farApart/5 {
					t.Errorf("%s through %s takes %v alone, and %v among twenty", what, n.Name, alone, together)
				}
			}
		}
		home := confirmingAt(t, c, c.Nodes[0])
		for _, kind := range []string{"classic", "quorum", "stream"} {
			_, err := home.QueueDeclare(kind, true, false, false, false, amqp.Table{"x-queue-type": kind, "x-queue-leader-locator": "client-local"})
			testmust.Succeed(t, err)
			check("1 KiB for a "+kind+" queue", publishAndWait(kind, 1<<10))
			check("100 KiB for a "+kind+" queue", publishAndWait(kind, 100<<10))
		}
		var keys atomic.Int64
		check("a binding", func(ch *amqp.Channel) error {
			return ch.QueueBind("classic", fmt.Sprint(keys.Add(1)), "amq.direct", false, nil)
		})
	})
}
