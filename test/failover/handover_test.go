package failover

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/majority"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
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

// The group of a queue from before the cluster has grown has a single voter at first. A queue with
// three voters does not enter it meanwhile.
func TestHandoverIntoGrowingGroup(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		first := c.Nodes[0]
		declare := func(n *testcluster.Node, name string) {
			conn := must(c.DialAMQP(n.URL()))
			defer conn.Close()
			must(must(conn.Channel()).QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": "quorum"}))
		}
		declare(first, "early")
		must(c.Add())
		last := must(c.Add())
		declare(last, "moved")
		declare(last, "stays")
		grown := first.Broker().State().Queue("/", "early").Group
		testwait.Until(t, "the first group has new members", func() bool {
			return len(first.Broker().State().ReplicaGroup(grown).Members) == 3
		})

		must(first.Admin().TransferLeadership(t.Context(), &adminv1.TransferLeadershipRequest{Vhost: "/", Name: "moved", Node: first.Name}))
		if got := first.Broker().State().Queue("/", "moved").Group; got != grown {
			t.Fatalf("the queue is in group %d, want %d", got, grown)
		}
		members := must(first.Admin().ListMembers(t.Context(), &adminv1.ListMembersRequest{Vhost: "/", Name: "moved"})).GetMembers()
		if voters, flaws := majority.Copies(members); voters < 2 {
			t.Errorf("the queue has %d voters: %s", voters, flaws)
		}
	})
}
