package failover

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// Gets without acknowledgement take each message once, while the leadership goes round the nodes.
func TestGetsDuringHandovers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const messages = 200
		c := testcluster.Start(t, 3)
		conn := must(c.DialAMQP(c.Nodes[0].URL()))
		defer conn.Close()
		ch := must(conn.Channel())
		must(ch.QueueDeclare("q", true, false, false, false, amqp.Table{"x-queue-type": "quorum"}))
		for i := range byte(messages) {
			testmust.Succeed(t, ch.Publish("", "q", false, false, amqp.Publishing{Body: []byte{i}}))
		}
		time.Sleep(5 * time.Second) // fake time, in which all members catch up
		for i, n := range c.Nodes {
			c.Slow(n, c.Nodes[(i+1)%3], 5*time.Millisecond)
		}
		moved := make(chan error, 3)
		go func() {
			for i := range 3 {
				_, err := c.Nodes[0].Admin().TransferLeadership(t.Context(),
					&adminv1.TransferLeadershipRequest{Vhost: "/", Name: "q", Node: c.Nodes[(i+1)%3].Name})
				moved <- err
			}
		}()
		for i := range byte(messages) {
			if d, ok, err := ch.Get("q", true); !ok || d.Body[0] != i {
				t.Fatalf("get %d returns %v, %v", i, d.Body, err)
			}
			time.Sleep(10 * time.Millisecond) // spreads the gets over all handovers
		}
		if len(moved) < 3 {
			t.Errorf("%d handovers during the gets, want 3", len(moved))
		}
		for range 3 {
			testmust.Succeed(t, <-moved)
		}
	})
}
