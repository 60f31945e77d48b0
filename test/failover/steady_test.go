package failover

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// In a steady flow one follower gets its entries late, and queues share bodies. Neither follower's
// disk may hold up confirms, and the leader's loss may take no confirmed message with it.
func TestSteadyFanout(t *testing.T) {
	testwait.Long(t)
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		conn := must(c.DialAMQP(c.Nodes[0].URL()))
		defer conn.Close()
		ch, queues := must(conn.Channel()), []string{"a", "b", "c"}
		testmust.Succeed(t, ch.Confirm(false))
		for _, q := range queues {
			must(ch.QueueDeclare(q, true, false, false, false, amqp.Table{"x-queue-type": "quorum", "x-queue-leader-locator": "client-local"}))
			testmust.Succeed(t, ch.QueueBind(q, "", "amq.fanout", false, nil))
		}
		body := func(i int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%5d", i), 1000) }
		sent := 0
		publish := func(n int) time.Duration {
			began := time.Now()
			for end := sent + n; sent < end; sent++ {
				time.Sleep(time.Millisecond)
				if !must(ch.PublishWithDeferredConfirm("amq.fanout", "", false, false, amqp.Publishing{DeliveryMode: 2, Body: body(sent)})).Wait() {
					t.Fatalf("message %d is refused", sent)
				}
			}
			return time.Since(began)
		}
		publish(80)
		for i, follower := range c.Nodes[1:] {
			usual := publish(30)
			follower.HangDisk()
			if took := publish(30); took > usual+100*time.Millisecond {
				t.Errorf("confirms take %v instead of %v while the disk of follower %d hangs", took, usual, i)
			}
			follower.MendDisk()
		}
		publish(30)
		c.Nodes[0].PowerCut()

		conn = must(c.DialAMQP(c.Nodes[1].URL()))
		defer conn.Close()
		time.Sleep(5 * time.Second)
		for _, q := range queues {
			deliveries := must(must(conn.Channel()).Consume(q, "", true, false, false, false, nil))
			for i := range sent {
				select {
				case d := <-deliveries:
					if !bytes.Equal(d.Body, body(i)) {
						t.Fatalf("queue %s: message %d is %.20q", q, i, d.Body)
					}
				case <-time.After(time.Minute):
					t.Fatalf("queue %s lacks message %d", q, i)
				}
			}
		}
	})
}
